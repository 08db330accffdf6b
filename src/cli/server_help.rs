//! The order of the options in the help of `copycat server`: first those that most servers need,
//! and then the advanced ones by topic. `-h` shows only the former.

use clap::Command;

const COMMON: &str = "id data http peer bootstrap join new-cluster advertise-http advertise-peer \
                      etcd tls admin-token-file insecure backup-to available-memory log config \
                      print-config";

/// The other options, with their headings.
const ADVANCED: [(&str, &str); 10] = [
    (
        "Advanced addresses, proxies and browsers",
        "client allow-host allow-origin public-url longest-wait",
    ),
    ("Advanced membership", "type zone auto-replace no-auto-promote hold-level trust-copy"),
    (
        "Advanced security",
        "auth audit audit-reads tls-require-client tls-ca tls-cert tls-key insecure-http \
         insecure-peers insecure-clients insecure-etcd",
    ),
    ("Advanced backups", "backup-every backup-keep backup-recipient"),
    ("Advanced logging", "log-format log-file"),
    (
        "Advanced options of the etcd port",
        "advertise-etcd etcd-metrics etcd-request-bytes etcd-progress-interval",
    ),
    (
        "Advanced options of Kubernetes pods, which the Helm chart sets",
        "replicas pod-zones restore-from restore-at restore-identity",
    ),
    (
        "Advanced settings of the cluster, for its first start",
        "election-timeout largest-entry session-answers session-events session-event-bytes \
         idempotency-window",
    ),
    (
        "Advanced limits of requests",
        "value-bytes json-bytes json-depth operations commands header-bytes header-timeout \
         body-timeout connections connections-per-address connections-per-token bytes-in bytes-out",
    ),
    ("Advanced storage", "durability changes segment-size snapshot-bytes"),
];

/// Returns each option's name and heading, in the order of the help. Common ones have no heading.
fn in_order() -> impl Iterator<Item = (&'static str, Option<&'static str>)> {
    let advanced = ADVANCED
        .into_iter()
        .flat_map(|(heading, names)| names.split(' ').map(move |name| (name, Some(heading))));
    COMMON.split(' ').map(|name| (name, None)).chain(advanced)
}

/// Returns the command `server` with its options arranged for reading.
pub(super) fn arranged(mut server: Command) -> Command {
    for (position, (name, heading)) in in_order().enumerate() {
        let option = server.get_arguments().find(|arg| arg.get_long() == Some(name));
        let Some(id) = option.map(|arg| arg.get_id().clone()) else { continue };
        // This also moves the option to the end, and clap sorts headings by their first options.
        server = server.mut_arg(id, |arg| arg.help_heading(heading).display_order(position));
    }
    server
}

/// Like [`arranged`], but `-h` leaves out the advanced options. This does not suit the manual page,
/// which would lose their descriptions.
pub(super) fn brief(server: Command) -> Command {
    let server = arranged(server).mut_args(|arg| {
        let is_advanced = arg.get_help_heading().is_some();
        arg.hide_short_help(is_advanced)
    });
    let examples = server.get_after_help().map(ToString::to_string).unwrap_or_default();
    let pointer = "copycat server --help also lists the advanced options.";
    server.after_help(format!("{pointer}\n\n{examples}")).after_long_help(examples)
}

#[cfg(test)]
mod tests {
    use clap::{Arg, Command};

    fn server() -> Command {
        crate::cli::config::command().find_subcommand("server").unwrap().clone()
    }

    #[test]
    fn each_option_is_listed_once() {
        let server = server();
        let shown = server.get_arguments().filter(|arg| !arg.is_hide_set());
        let mut defined = Vec::from_iter(shown.filter_map(Arg::get_long));
        let mut listed = Vec::from_iter(super::in_order().map(|(name, _)| name));
        defined.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, defined);
    }

    #[test]
    fn advanced_options_come_last_and_only_in_the_long_help() {
        let mut server = super::brief(server());
        let short = server.render_help().to_string();
        assert!(short.contains("--backup-to") && !short.contains("--segment-size"), "{short}");
        let long = server.render_long_help().to_string();
        let (common, advanced) = long.split_once("\nAdvanced ").unwrap();
        assert!(common.contains("--backup-to") && advanced.contains("--segment-size"), "{long}");
    }
}
