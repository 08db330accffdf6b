//! The manual's table of limits is the one in the source.

use copycat_protocol::limits::{Limit, Row};
use std::path::Path;

const HEAD: &str = "| Name | Limit on | Default | Setting |\n";

fn grouped(n: usize) -> String {
    if n < 1000 { n.to_string() } else { format!("{},{:03}", grouped(n / 1000), n % 1000) }
}

fn line(limit: Limit) -> String {
    let Row { name, what, default, setting, note, .. } = limit.row();
    let bound = if limit.is_size() { format!("{} MiB", default >> 20) } else { grouped(default) };
    let bound = match (default, note) {
        (0, _) => note.into(),
        (_, "") => bound,
        _ => format!("{bound}; {note}"),
    };
    format!("| `{name}` | {what} | {bound} | `{setting}` |").replace(" ``", "")
}

#[test]
fn manual_has_the_table_of_limits() {
    let mut lines = vec!["|---|---|---|---|".to_string()];
    for (scope, title) in [("cluster", "The cluster"), ("server", "One server")] {
        lines.push(format!("| **{title}** | | | |"));
        lines.extend(Limit::ALL.iter().copied().filter(|it| it.row().scope == scope).map(line));
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/limits.md");
    let page = std::fs::read_to_string(&path).expect("the page");
    let (before, rest) = page.split_at(page.find(HEAD).expect("the table"));
    let (_, after) = rest.split_once("\n\n").expect("its end");
    let wanted = format!("{before}{HEAD}{}\n\n{after}", lines.join("\n"));
    match std::env::var_os("COPYCAT_UPDATE") {
        Some(_) => std::fs::write(path, wanted).expect("it is written"),
        None => assert!(page == wanted, "docs/limits.md is stale: run with COPYCAT_UPDATE=1"),
    }
}
