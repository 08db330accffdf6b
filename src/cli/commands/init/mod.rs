//! `copycat init`: writes the certificates, configuration files and admin token of a secure
//! cluster. `plan` and `joining` decide what the files contain, and write nothing themselves.

mod joining;
mod options;
mod plan;
mod server_file;
mod steps;

use super::cert;
use crate::cli::Failure;
use crate::cli::output::{destination, out};
use clap::Args;
use copycat_tls::issue::{Authority, Holder};
use joining::{Growth, Joiner};
use options::Options;
use plan::{CONFIG, Plan, TOKEN};
use server_file::ServerFile;
use std::fs::{self, DirBuilder, File};
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

#[derive(Args)]
#[command(after_help = "Writes a CA, admin.token, admin.env for your shell, and servers/ID with \
                        everything that a server needs. `copycat cert` manages the certificates \
                        in DIR afterwards.\n\nExamples, for this machine and for three:\n  copycat \
                        init cluster\n  copycat init cluster --host 10.0.0.1,10.0.0.2,10.0.0.3 \
                        --backup-to s3://backups/copycat\n\nLater, to grow to five, and to replace \
                        server 2:\n  copycat init cluster --add 10.0.0.4,10.0.0.5\n  copycat init \
                        cluster --replace 2=10.0.0.6")]
pub(in crate::cli) struct Init {
    /// Directory to write, which must be new or empty, except for --add and --replace
    #[arg(default_value = "copycat-cluster")]
    dir: PathBuf,
    #[command(flatten)]
    options: Options,
}

/// Writes a new file that only its owner can read.
fn create(path: &Path, text: &str) -> Result<(), Failure> {
    let write = || {
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        destination::sync_name(path)
    };
    write().map_err(|e| Failure::new(format!("{}: {e}", path.display())))
}

fn make_directory(path: &Path) -> std::io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Takes an empty directory by writing the token. Of two concurrent runs, only one succeeds.
fn claim(dir: &Path, token: &str) -> Result<(), Failure> {
    let shown_path = dir.display();
    match make_directory(dir).and_then(|()| dir.read_dir()).map(|mut entries| entries.next()) {
        Ok(None) => create(&dir.join(TOKEN), token),
        Ok(Some(_)) => Err(Failure::new(format!(
            "{shown_path} is not empty: name a new directory, or give --add or --replace"
        ))),
        Err(e) => Err(Failure::new(format!("{shown_path}: {e}"))),
    }
}

fn folder(root: &Path, id: u64) -> PathBuf {
    root.join(format!("servers/{id}"))
}

fn fill(dir: &str, plan: &Plan, token: &str) -> Result<(), Failure> {
    let root = Path::new(dir);
    let authority = Authority::create(root).map_err(Failure::new)?;
    for member in &plan.members {
        let folder = folder(root, member.id);
        let holder = Holder::server(Some(member.id), &member.names(&plan.options.allow_host));
        authority.issue(&holder, cert::after(plan.options.days), &folder).map_err(Failure::new)?;
        create(&folder.join(TOKEN), token)?;
        create(&folder.join(CONFIG), &plan.config(member))?;
        if let Some(data) = plan::inside(&plan.data).map(|way| folder.join(way)) {
            make_directory(&data).map_err(|e| Failure::new(format!("{}: {e}", data.display())))?;
            create(&data.join(copycat_storage::FIRST_START), "")?;
        }
    }
    create(&root.join(steps::VARIABLES), &steps::variables(plan, dir))
}

/// Writes a file at once, in the place of any that exists.
fn replace(path: &Path, text: &str) -> Result<(), Failure> {
    let part = path.with_added_extension("part");
    // An interrupted run may have left it.
    let _ = fs::remove_file(&part);
    create(&part, text)?;
    destination::publish(&part, path, true)
        .map_err(|e| Failure::new(format!("{}: {e}", path.display())))
}

fn wrong(why: String) -> Failure {
    Failure::with_code(why, 2)
}

/// Writes the folders of the servers that join the cluster in `dir`.
fn grow(dir: &str, options: &Options) -> Result<(), Failure> {
    let root = Path::new(dir);
    // Two runs must not choose the same id.
    let lock = File::open(root).and_then(|opened| opened.lock().map(|()| opened));
    let advice = "name the directory that the first `copycat init` has written";
    let _lock = lock.map_err(|e| wrong(format!("{dir}: {e}; {advice}")))?;
    let files = ServerFile::read_all(root).map_err(wrong)?;
    let is_taken =
        |id, data: &str| plan::inside(data).is_some_and(|way| folder(root, id).join(way).exists());
    let growth =
        Growth::new(options, &files, is_taken).map_err(|why| wrong(format!("{dir}: {why}")))?;
    let authority = Authority::open(root).map_err(Failure::new)?;
    for Joiner { member, config, names, .. } in &growth.joiners {
        let folder = folder(root, member.id);
        let holder = Holder::server(Some(member.id), names);
        authority.issue(&holder, cert::after(options.days), &folder).map_err(Failure::new)?;
        replace(&folder.join(CONFIG), config)?;
        // Only the first servers of a cluster need it.
        let _ = fs::remove_file(folder.join(TOKEN));
    }
    for (id, config) in &growth.rewritten {
        replace(&folder(root, *id).join(CONFIG), config)?;
    }
    let variables = root.join(steps::VARIABLES);
    if let Ok(text) = fs::read_to_string(&variables) {
        replace(&variables, &steps::with_endpoints(&text, &growth.urls))?;
    }
    out::of_change(out::line(steps::of_growth(&growth, dir)))
}

impl Init {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let dir = plan::absolute(&self.dir).map_err(wrong)?;
        if !self.options.add.is_empty() || self.options.replace.is_some() {
            return grow(&dir, &self.options);
        }
        let plan = Plan::new(self.options).map_err(wrong)?;
        plan.check_paths(&dir).map_err(wrong)?;
        let token = copycat_protocol::access::secret::generate().map_err(Failure::new)?.0 + "\n";
        claim(&self.dir, &token)?;
        fill(&dir, &plan, &token).map_err(|Failure { text, .. }| {
            Failure::new(format!("{text}; {dir} is incomplete: delete it, and try again"))
        })?;
        out::of_change(out::line(steps::of_new_cluster(&plan, &dir)))
    }
}
