//! Variables that look like a server's settings, and are none.
//!
//! A file with an unknown key is refused. The environment is shared with images, scripts and
//! Kubernetes, so a variable is refused only if it is a typo, or would seem to protect the data.

use crate::cli::Failure;
use clap::Command;

/// The words of settings without which a server is open, or has no backups.
const PROTECTING: [&str; 13] = [
    "ACL", "ADMIN", "AUDIT", "AUTH", "BACKUP", "CERT", "ENCRYPT", "HTTPS", "PASS", "SECRET", "SSL",
    "TLS", "TOKEN",
];
/// The share of its letters that a typo has in common with the right name.
const CLOSE: f32 = 0.85;

fn known<'a>(command: &'a Command, to: &mut Vec<&'a str>) {
    let own = command.get_arguments().filter_map(|arg| arg.get_env()?.to_str());
    to.extend(own.filter_map(|name| name.strip_prefix("COPYCAT_")));
    command.get_subcommands().for_each(|below| known(below, to));
}

/// Returns the reason to refuse a variable, by its name without `COPYCAT_`.
fn fault(name: &str, known: &[&str]) -> Option<String> {
    // Kubernetes describes each Service by such variables, and `copycat lock` sets the last.
    let is_foreign = name.split('_').any(|word| ["SERVICE", "PORT"].contains(&word));
    if known.contains(&name) || is_foreign || name == "LOCK_TOKEN" {
        return None;
    }
    let advice = match similar::get_close_matches(name, known, 1, CLOSE).first() {
        Some(close) => format!("did you mean COPYCAT_{close}?"),
        None if PROTECTING.iter().any(|word| name.contains(word)) => {
            "unset it, and use an option of copycat server --help, such as \
             COPYCAT_ADMIN_TOKEN_FILE, COPYCAT_TLS or COPYCAT_BACKUP_TO"
                .into()
        }
        None => return None,
    };
    Some(format!("there is no setting COPYCAT_{}: {advice}", name.escape_debug()))
}

/// Fails if the environment has such a variable.
pub(super) fn check() -> Result<(), Failure> {
    let command = super::command();
    let mut all = Vec::new();
    known(&command, &mut all);
    let mut names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let found = names.find_map(|name| fault(name.strip_prefix("COPYCAT_")?, &all));
    found.map_or(Ok(()), |why| Err(Failure::with_code(why, 2)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_and_invented_protection_are_refused_and_other_variables_are_not() {
        let (command, mut all) = (super::super::command(), Vec::new());
        known(&command, &mut all);
        for name in ["ADMIN_TOKEN", "PASSWORD", "TLS_DIR", "BACKUP_DIR", "AUTH_ENABLED"] {
            assert!(fault(name, &all).is_some(), "{name}");
        }
        assert!(fault("DURABILTY", &all).is_some_and(|why| why.ends_with("COPYCAT_DURABILITY?")));
        let others = "TOKEN TOKEN_FILE CA LOCK_TOKEN LOCK_NAME SESSION WATCH_INDEX VERSION COMMIT \
                      OPTS URL PORT BACKUP_SERVICE_HOST PEERS_PORT_9700_TCP TEST_LONG LATEST \
                      TOKEN_COMMAND";
        for name in others.split(' ') {
            assert_eq!(fault(name, &all), None);
        }
    }
}
