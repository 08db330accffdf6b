//! `copycat run`

mod changes;
mod variables;

use super::lock::{Invocation, Service};
use crate::cli::http::client::Client;
use crate::cli::output::out;
use crate::cli::signals::{self, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use crate::cli::{Endpoints, Failure};
use clap::Args;
use std::ffi::OsString;
use std::sync::mpsc::channel;
use std::time::Duration;
use variables::{Source, Variables};

/// The time that the command gets to stop for a restart.
const GRACE: Duration = Duration::from_secs(5);

#[derive(Args)]
#[command(
    after_help = "Each key below a prefix is a variable, with _ for each character that its \
    name cannot have. Ephemeral keys are left out. Nothing is started if a prefix has no keys, or \
    if a key would become a variable that chooses what code runs, such as PATH, LD_* or \
    COPYCAT_*.\n\nSignals are passed on, and the exit code is that of the command. For a restart, \
    it gets SIGTERM, and SIGKILL 5 s later. An outage or an unusable change leaves it running.\n\n\
    Example:\n  copycat run --env defaults/ --env app/ --upcase --restart -- ./server"
)]
pub(in crate::cli) struct Run {
    /// Prefixes of the keys, of which later ones win; a word gets a / at its end
    #[arg(long, value_name = "PREFIX", required = true, num_args = 1..)]
    env: Vec<OsString>,
    /// Write the names in capitals
    #[arg(long)]
    upcase: bool,
    /// Restart the command when its variables change
    #[arg(long)]
    restart: bool,
    #[command(flatten)]
    cluster: Endpoints,
    /// Command to run, and its arguments
    #[arg(value_name = "CMD", last = true, required = true)]
    command: Vec<OsString>,
}

impl Run {
    fn start(&self, variables: &Variables) -> Result<Service, Failure> {
        let variables = Vec::from_iter(variables.iter().map(|(name, it)| (&**name, it.into())));
        let invocation =
            Invocation { command: &self.command, cluster: None, variables: &variables };
        Service::start(&invocation, std::io::stdin(), GRACE)
    }

    pub(in crate::cli) fn run(self) -> Result<u8, Failure> {
        let prefixes = self.env.iter().map(|it| copycat_document::folder(it.as_encoded_bytes()));
        let source = Source { prefixes: prefixes.collect(), upcase: self.upcase };
        let (index, variables) = source.read(&Client::new(&self.cluster))?;
        let mut variables = variables.map_err(|Failure { text, code }| {
            Failure::with_code(format!("{text}; nothing was started"), code)
        })?;
        let ((news, changes), (signalled, caught)) = (channel(), channel());
        let passed = signals::heeded(&[SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2]);
        signals::on_each(&passed, move |signal| _ = signalled.send(signal))?;
        if self.restart {
            changes::watch(source, &self.cluster, index, news);
        }
        let ends = |signal| [SIGINT, SIGQUIT, SIGTERM].contains(&signal);
        loop {
            let (mut restarts, mut is_ending) = (false, false);
            let code = self.start(&variables)?.wait(|service| {
                for signal in caught.try_iter() {
                    is_ending |= ends(signal);
                    service.signal(signal);
                }
                if let Some(new) = changes.try_iter().last().filter(|it| *it != variables) {
                    variables = new;
                    if !is_ending && !std::mem::replace(&mut restarts, true) {
                        out::note("the variables have changed: restarting the command");
                        service.stop();
                    }
                }
            })?;
            if !restarts || is_ending || caught.try_iter().any(ends) {
                return Ok(code);
            }
        }
    }
}
