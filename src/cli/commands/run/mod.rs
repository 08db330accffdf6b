//! `copycat run`: runs a command with keys as its environment. `variables` reads them, and
//! `changes` follows them. The command runs under the supervisor of `copycat lock`.

mod changes;
mod variables;

use super::lock::{Exit, Invocation, Service};
use crate::cli::http::client::Client;
use crate::cli::output::out;
use crate::cli::signals::{self, SIGINT, SIGQUIT, SIGTERM};
use crate::cli::{Endpoints, Failure, duration};
use clap::Args;
use std::ffi::OsString;
use std::sync::mpsc::channel;
use std::time::Duration;
use variables::{Layers, Variables};

#[derive(Args)]
#[command(
    after_help = "Each key below a prefix is a variable, with _ for each character that its \
    name cannot have. Ephemeral keys are left out. Names such as PATH, LD_* and COPYCAT_* are \
    refused. A program's own variables, such as NODE_OPTIONS, can still make it run code, so trust \
    those who may write the keys.\n\nThe command gets the signals HUP, INT, QUIT, TERM, USR1, \
    USR2, ALRM and WINCH, and without a terminal also TSTP, CONT, TTIN and TTOU. A signal that is \
    ignored at the start, as HUP under nohup, stays ignored. The command's children get SIGTERM \
    only once it has ended. The exit code is that of the command. An outage or an unusable change \
    leaves it running.\n\n\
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
    /// Restart at a random time within this long, so that not all instances stop at once
    #[arg(long, value_name = "DURATION", requires = "restart", value_parser = duration)]
    splay: Option<Duration>,
    /// Time between SIGTERM and SIGKILL, at a restart and for processes that outlive the command
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration)]
    grace: Duration,
    /// Accept a prefix without keys. Otherwise nothing starts, and a prefix that loses its keys
    /// later keeps their last values
    #[arg(long)]
    allow_empty: bool,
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
        Service::start(&invocation, std::io::stdin(), self.grace)
    }

    pub(in crate::cli) fn run(self) -> Result<Exit, Failure> {
        let prefixes = self.env.iter().map(|it| copycat_document::folder(it.as_encoded_bytes()));
        let mut layers = Layers::new(prefixes.collect(), self.upcase, self.allow_empty);
        let first = layers.read(&Client::new(&self.cluster))?;
        let mut variables = first.variables.map_err(|Failure { text, code }| {
            Failure::with_code(format!("{text}; nothing was started"), code)
        })?;
        let (news, changes) = channel();
        let (signalled, caught) = channel();
        signals::on_each(&signals::for_a_command(), move |signal| _ = signalled.send(signal))?;
        if self.restart {
            changes::watch(
                layers,
                &self.cluster,
                first.index,
                self.splay.unwrap_or_default(),
                news,
            );
        }
        let ends = |signal| [SIGINT, SIGQUIT, SIGTERM].contains(&signal);
        loop {
            let mut restarts = false;
            let mut is_ending = false;
            let exit = self.start(&variables)?.wait(|service| {
                for signal in caught.try_iter() {
                    is_ending |= ends(signal);
                    service.signal(signal);
                }
                if let Some(new) = changes.try_iter().last().filter(|newest| *newest != variables) {
                    variables = new;
                    if !is_ending && !std::mem::replace(&mut restarts, true) {
                        out::note("the variables have changed: restarting the command");
                        service.drain();
                    }
                }
            })?;
            if !restarts || is_ending || caught.try_iter().any(ends) {
                return Ok(exit);
            }
        }
    }
}
