//! Names with an address that cannot be used.

use crate::harness::{Directory, beside, binary};
use crate::program::Program;

const SCRIPT: &str = r#"
ip link set lo up
printf '::1 kv.test\n127.0.0.1 kv.test\n' >"$DIR/hosts"
mount --bind "$DIR/hosts" /etc/hosts
nft 'add table ip6 t; add chain ip6 t c { type filter hook input priority 0; }
     add rule ip6 t c tcp dport 8700 reject with icmpv6 admin-prohibited'
"$0" dev --servers 1 --data "$DIR/data" --allow-host kv.test >/dev/null &
trap 'kill $!' EXIT
until "$0" put key value; do kill -0 $!; done
"$0" get key --endpoint kv.test:8700
"#;

#[test]
fn command_passes_an_address_that_a_firewall_prohibits() {
    let (_turn, files) = (beside(), Directory::new());
    let directory = files.join("").display().to_string();
    let run = |script| {
        let line = ["-c", r#"exec unshare -mn sh -ec "$@""#, "sh", script, binary()];
        Program::start("sh", &line, &[("DIR", &directory)]).said()
    };
    if !run("ip link set lo up; nft list ruleset; ip -6 address | grep ::1").status.success() {
        return copycat_testkit::skip(
            "a firewall of its own needs root, unshare, ip, nft and IPv6",
        );
    }
    let said = run(SCRIPT);
    assert!(said.out.trim_end().ends_with("value"), "{}", said.err);
}
