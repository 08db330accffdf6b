//! `copycat init`

mod options;
mod plan;
mod steps;

use super::cert;
use crate::cli::Failure;
use crate::cli::output::{destination, out};
use clap::Args;
use copycat_tls::issue::{Authority, Holder};
use options::Options;
use plan::{Plan, TOKEN};
use std::fs::{DirBuilder, File};
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

#[derive(Args)]
#[command(after_help = "Writes a CA, admin.token, admin.env for your shell, and servers/ID with \
                        everything that a server needs. `copycat cert` manages the certificates \
                        in DIR afterwards.\n\nExamples, for this machine and for three:\n  copycat \
                        init cluster\n  copycat init cluster --host 10.0.0.1,10.0.0.2,10.0.0.3 \
                        --backup-to s3://backups/copycat")]
pub(in crate::cli) struct Init {
    /// Directory to write, which must be new or empty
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
    let place = dir.display();
    match make_directory(dir).and_then(|()| dir.read_dir()).map(|mut entries| entries.next()) {
        Ok(None) => create(&dir.join(TOKEN), token),
        Ok(Some(_)) => Err(Failure::new(format!("{place} is not empty: name a new directory"))),
        Err(e) => Err(Failure::new(format!("{place}: {e}"))),
    }
}

fn fill(dir: &str, plan: &Plan, token: &str) -> Result<(), Failure> {
    let root = Path::new(dir);
    let authority = Authority::create(root).map_err(Failure::new)?;
    for member in &plan.members {
        let folder = root.join(format!("servers/{}", member.id));
        let holder = Holder::server(Some(member.id), &plan.names(member));
        authority.issue(&holder, cert::after(plan.options.days), &folder).map_err(Failure::new)?;
        create(&folder.join(TOKEN), token)?;
        create(&folder.join("copycat.toml"), &plan.config(member))?;
        if plan.has_data_inside() {
            let data = folder.join(Path::new(&plan.data).iter().skip(1).collect::<PathBuf>());
            make_directory(&data).map_err(|e| Failure::new(format!("{}: {e}", data.display())))?;
            create(&data.join(copycat_storage::FIRST_START), "")?;
        }
    }
    create(&root.join(steps::VARIABLES), &steps::variables(plan, dir))
}

impl Init {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let wrong = |why: String| Failure::with_code(why, 2);
        let plan = Plan::new(self.options).map_err(wrong)?;
        let dir = plan::absolute(&self.dir).map_err(wrong)?;
        plan.check_places(&dir).map_err(wrong)?;
        let token = copycat_server::secret::generate().map_err(Failure::new)?.0 + "\n";
        claim(&self.dir, &token)?;
        fill(&dir, &plan, &token).map_err(|Failure { text, .. }| {
            Failure::new(format!("{text}; {dir} is incomplete: delete it, and try again"))
        })?;
        out::of_change(out::line(steps::next(&plan, &dir)))
    }
}
