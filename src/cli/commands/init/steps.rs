//! The shell commands with which an operator starts servers and uses their cluster.

use super::joining::Growth;
use super::plan::{CONFIG, Member, Plan, STATE, TOKEN, inside};
use crate::cli::config::values::CONFIG_DIR;
use std::path::Path;

/// The name of the file that sets a shell's variables.
pub(super) const VARIABLES: &str = "admin.env";

fn quoted(word: &str) -> String {
    shlex::try_quote(word).unwrap_or_default().into()
}

/// The beginning of the line of [`VARIABLES`] that lists the servers.
const ENDPOINTS: &str = "export COPYCAT_ENDPOINT=";

/// Returns the file [`VARIABLES`] of an absolute directory. It sets the token rather than its file,
/// which would override a later `COPYCAT_TOKEN` with the administrator's rights.
pub(super) fn variables(plan: &Plan, dir: &str) -> String {
    let urls: Vec<String> = plan.members.iter().map(Member::url).collect();
    let urls = quoted(&urls.join(","));
    let dir = quoted(dir);
    format!(
        "{ENDPOINTS}{urls}\nexport COPYCAT_CA={dir}/ca.crt\nexport \
         COPYCAT_TOKEN=\"$(cat {dir}/{TOKEN})\"\nunset COPYCAT_TOKEN_FILE COPYCAT_TOKEN_COMMAND\n"
    )
}

/// Returns the text of that file with other servers.
pub(super) fn with_endpoints(variables: &str, urls: &[String]) -> String {
    let endpoints = format!("{ENDPOINTS}{}\n", quoted(&urls.join(",")));
    let lines = variables.split_inclusive('\n');
    lines.map(|line| if line.starts_with(ENDPOINTS) { &endpoints } else { line }).collect()
}

/// Returns the steps that start some servers. `dir` is quoted.
fn starts(members: &[&Member], data: &str, dir: &str, is_new_cluster: bool) -> Vec<String> {
    if inside(data).is_some() {
        let start = |Member { id, host, .. }: &&Member| {
            format!("  copycat server --config {dir}/servers/{id}/{CONFIG} &   # on {host}")
        };
        let head = "Start the servers. Each keeps its data in its folder, which can move:".into();
        return [head].into_iter().chain(members.iter().map(start)).collect();
    }
    let mut lines = vec![format!("Copy each folder to its machine, whose data goes to {data}:")];
    lines.extend(members.iter().map(|Member { id, host, .. }| {
        let host = if host.contains(':') { &format!("'[{host}]'") } else { host };
        format!("  scp -rp {dir}/servers/{id} {host}:copycat-server")
    }));
    let how = match is_new_cluster {
        true => "once with --new-cluster, and then without it",
        false => "with an empty data directory",
    };
    lines.push(format!(
        "There, run `copycat server --config copycat-server/{CONFIG}` {how}. With the .deb:\n  \
         sudo mv -T copycat-server /etc/copycat && sudo chown -R copycat: /etc/copycat\n  \
         sudo ln -sb copycat/{CONFIG} /etc/copycat.toml"
    ));
    if is_new_cluster {
        let server = "copycat server --config /etc/copycat.toml";
        lines.push(format!("  sudo runuser -u copycat -- {server} --new-cluster"));
    }
    lines.push("  sudo systemctl enable --now copycat".into());
    lines
}

fn parity_note(servers: usize) -> Option<String> {
    let note = "\nAn even number of servers survives no more failures than one fewer.";
    servers.is_multiple_of(2).then(|| note.into())
}

/// Returns the text that `init` prints for a new cluster.
pub(super) fn of_new_cluster(plan: &Plan, dir: &str) -> String {
    let dir = quoted(dir);
    let mut lines = vec![format!(
        "Wrote a CA, the first admin token and a folder for each server to {dir}.\nKeep it \
         private, and keep ca.key off the servers. You need it to add and replace them.\n"
    )];
    lines.extend(starts(&Vec::from_iter(&plan.members), &plan.data, &dir, true));
    if inside(&plan.data).is_none() {
        let written = [&plan.data].into_iter().chain(&plan.backups).chain(&plan.audit);
        let written = written.map(|path| path.replacen(CONFIG_DIR, "/etc/copycat", 1));
        lines.extend(written.filter(|path| !Path::new(path).starts_with(STATE)).map(|path| {
            format!("The user copycat must own {path}, and the unit needs it in ReadWritePaths=.")
        }));
        lines.extend(plan.backups.iter().map(|path| {
            format!("The servers take backups in turn, so mount the same storage at {path} on all.")
        }));
    }
    if plan.options.backup_to.is_some() && plan.backups.is_none() {
        lines.push("Give each server AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.".into());
    }
    lines.push(format!("\nThen use the cluster:\n  . {dir}/{VARIABLES}\n  copycat status"));
    lines.extend(parity_note(plan.members.len()));
    lines.join("\n")
}

/// Returns the text that it prints for servers that join.
pub(super) fn of_growth(growth: &Growth, dir: &str) -> String {
    let dir = quoted(dir);
    let members = Vec::from_iter(growth.joiners.iter().map(|joiner| &joiner.member));
    let folders = Vec::from_iter(members.iter().map(|it| format!("{dir}/servers/{}", it.id)));
    let mut lines = vec![format!("Wrote {}.\n", folders.join(" and "))];
    if growth.replaces {
        lines.push(format!(
            "Stop the old server if it still runs, and remove it from the cluster:\n  \
             . {dir}/{VARIABLES}\n  copycat cluster remove {}",
            members[0].id
        ));
    }
    for alike in growth.joiners.chunk_by(|a, b| a.data == b.data) {
        let members = Vec::from_iter(alike.iter().map(|joiner| &joiner.member));
        lines.extend(starts(&members, &alike[0].data, &dir, false));
    }
    lines.push("It needs the same variables, mounts and unit settings as the others.".into());
    lines.push(format!(
        "\nIt votes once it has caught up. Then give clients the addresses in {VARIABLES}:\n  \
         . {dir}/{VARIABLES}\n  copycat status"
    ));
    if !growth.rewritten.is_empty() {
        let ids = Vec::from_iter(growth.rewritten.iter().map(|(id, _)| id.to_string())).join(", ");
        lines.push(format!(
            "\nThe list `bootstrap` has changed in the {CONFIG} of these servers: {ids}. A restore \
             needs it, so copy the files to their machines. They need no restart."
        ));
    }
    lines.extend(parity_note(growth.urls.len()));
    lines.join("\n")
}
