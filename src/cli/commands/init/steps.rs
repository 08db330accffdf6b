//! The shell commands with which an operator starts and uses a new cluster.

use super::plan::{Member, Plan, STATE, TOKEN};
use std::path::Path;

/// The name of the file that sets a shell's variables.
pub(super) const VARIABLES: &str = "admin.env";

fn quoted(word: &str) -> String {
    shlex::try_quote(word).unwrap_or_default().into()
}

/// Returns the file [`VARIABLES`] of an absolute directory. It sets the token rather than its file,
/// which would override a later `COPYCAT_TOKEN` with the administrator's rights.
pub(super) fn variables(plan: &Plan, dir: &str) -> String {
    let urls: Vec<String> = plan.members.iter().map(Member::url).collect();
    let (urls, dir) = (quoted(&urls.join(",")), quoted(dir));
    format!(
        "export COPYCAT_ENDPOINT={urls}\nexport COPYCAT_CA={dir}/ca.crt\nexport \
         COPYCAT_TOKEN=\"$(cat {dir}/{TOKEN})\"\nunset COPYCAT_TOKEN_FILE\n"
    )
}

/// Returns the text that `init` prints at its end.
pub(super) fn next(plan: &Plan, dir: &str) -> String {
    let dir = quoted(dir);
    let mut lines = vec![format!(
        "Wrote a CA, the first admin token and a folder for each server to {dir}.\nKeep it \
         private, and keep ca.key off the servers.\n"
    )];
    if !plan.has_data_inside() {
        lines.push(format!("Copy each folder to its machine, whose data goes to {}:", plan.data));
        lines.extend(plan.members.iter().map(|Member { id, host, .. }| {
            let host = if host.contains(':') { &format!("'[{host}]'") } else { host };
            format!("  scp -rp {dir}/servers/{id} {host}:copycat-server")
        }));
        lines.push(
            "There, run `copycat server --config copycat-server/copycat.toml` once with \
             --new-cluster, and then without it. With the .deb:\n  sudo mv -T copycat-server \
             /etc/copycat && sudo chown -R copycat: /etc/copycat\n  sudo ln -sb \
             copycat/copycat.toml /etc/copycat.toml\n  sudo runuser -u copycat -- copycat server \
             --config /etc/copycat.toml --new-cluster\n  sudo systemctl enable --now copycat"
                .into(),
        );
        let written = [&plan.data].into_iter().chain(&plan.backups);
        lines.extend(written.filter(|path| !Path::new(path).starts_with(STATE)).map(|path| {
            format!("The user copycat must own {path}, and the unit needs it in ReadWritePaths=.")
        }));
        lines.extend(plan.backups.iter().map(|path| {
            format!("The servers take backups in turn, so mount the same storage at {path} on all.")
        }));
    } else {
        lines.push("Start the servers. Each keeps its data in its folder, which can move:".into());
        lines.extend(plan.members.iter().map(|Member { id, host, .. }| {
            format!("  copycat server --config {dir}/servers/{id}/copycat.toml &   # on {host}")
        }));
    }
    if plan.options.backup_to.is_some() && plan.backups.is_none() {
        lines.push("Give each server AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.".into());
    }
    lines.push(format!("\nThen use the cluster:\n  . {dir}/{VARIABLES}\n  copycat status"));
    if plan.members.len().is_multiple_of(2) {
        lines.push("\nAn even number of servers survives no more failures than one fewer.".into());
    }
    lines.join("\n")
}
