//! The table of damaged directories in `docs/file-format.md`.

use super::harm::{Damage, all, label};
use super::{Outcome, SAYINGS};
use std::fs;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/file-format.md");
const ADVICE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/troubleshooting.md");
const BEGIN: &str = "<!-- tests/cluster/damage writes this table -->\n\n";
const END: &str = "\n<!-- end of the table -->\n";
/// One, two and three directories of three, and that of a single server.
pub const COLUMNS: usize = 4;

/// The outcome of one damage, and the parts of messages by which it was reported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cell {
    pub outcome: Outcome,
    pub says: Vec<&'static str>,
}

/// Returns the page up to the table, the table, and the rest.
fn page() -> [String; 3] {
    let page = fs::read_to_string(PAGE).unwrap();
    let (before, rest) = page.split_once(BEGIN).expect(BEGIN);
    let (table, after) = rest.split_once(END).expect(END);
    [before, table, after].map(String::from)
}

/// Returns the table. Damages of the same files with the same outcomes share a row.
fn render(results: &[(Damage, Vec<Cell>)]) -> String {
    let mut table = String::from(
        "| damaged | how | one of three | two of three | all three | a single server | says |\n\
         |---|---|---|---|---|---|---|\n",
    );
    let same = |a: &(Damage, Vec<Cell>), b: &(Damage, Vec<Cell>)| a.0.0 == b.0.0 && a.1 == b.1;
    for row in results.chunk_by(same) {
        let ((part, _), cells) = &row[0];
        let how: Vec<&str> = row.iter().map(|&(damage, _)| label(damage)).collect();
        let outcomes: Vec<&str> = cells.iter().map(|cell| cell.outcome.label()).collect();
        let says = SAYINGS.iter().filter(|text| cells.iter().any(|cell| cell.says.contains(text)));
        let says: Vec<String> = says.map(|text| format!("`…{text}…`")).collect();
        table += &format!(
            "| {} | {} | {} | {} |\n",
            part.label(),
            how.join(", "),
            outcomes.join(" | "),
            says.join(" ")
        );
    }
    table
}

/// Compares the whole table with the results, or writes it.
pub fn compare_all(results: &[(Damage, Vec<Cell>)]) {
    let ([before, written, after], table) = (page(), render(results));
    if std::env::var_os("COPYCAT_UPDATE").is_some() {
        fs::write(PAGE, [&before, BEGIN, &table, END, &after].concat()).unwrap();
        return;
    }
    assert!(
        written == table,
        "docs/file-format.md is stale: COPYCAT_TEST_LONG=1 COPYCAT_UPDATE=1 cargo test --test \
         cluster damage\n{table}"
    );
}

/// Returns the difference between a result and its place in the table, if there is one.
pub fn difference(table: &str, damage: Damage, column: usize, cell: &Cell) -> Option<String> {
    let mut rows = table.lines().map(|line| line.split('|').map(str::trim).collect::<Vec<_>>());
    let row = rows.find(|row| {
        row.len() == COLUMNS + 5
            && row[1] == damage.0.label()
            && row[2].split(", ").any(|how| how == label(damage))
    });
    let Some(row) = row else { return Some(format!("{damage:?} is not in the table")) };
    let told = cell.says.iter().all(|text| row[COLUMNS + 3].contains(text));
    (row[3 + column] != cell.outcome.label() || !told)
        .then(|| format!("{damage:?}, column {column}: {cell:?}, and the table has {row:?}"))
}

/// Returns the table as it is written.
pub fn written() -> String {
    page()[1].clone()
}

#[test]
fn table_has_every_damage_and_the_page_every_message() {
    let table = written();
    for damage in all() {
        let is_listed = table
            .lines()
            .any(|line| line.contains(damage.0.label()) && line.contains(label(damage)));
        assert!(is_listed, "{damage:?}");
    }
    let advice = fs::read_to_string(ADVICE).unwrap();
    let (_, wrong) = advice.split_once("\n## Messages\n").expect("the section");
    let wrong = wrong.split("\n## ").next().unwrap();
    for text in SAYINGS {
        assert!(wrong.contains(text), "docs/troubleshooting.md lacks {text:?}");
    }
}
