//! The generators make every kind of command and query, so that no new one escapes the properties.

use super::*;
use crate::{Operation, Predicate};
use copycat_protocol::store::{etcd, history};
use serde::de::DeserializeOwned;
use serde::de::value::{Error, StrDeserializer};
use std::collections::BTreeSet;

fn lacking<'a>(text: &str, names: impl Iterator<Item = &'a str>) -> String {
    let words = BTreeSet::from_iter(text.split(|it: char| !it.is_alphabetic()));
    let names = Vec::from_iter(names);
    assert!(names.len() > 1, "{names:?}");
    Vec::from_iter(names.into_iter().filter(|name| !words.contains(name))).join(" ")
}

/// Returns the names of the variants that a text lacks. Serde lists them in an error.
fn missing<T: DeserializeOwned>(text: &str) -> String {
    let error = T::deserialize(StrDeserializer::<Error>::new("?")).err().unwrap().to_string();
    lacking(text, error.split('`').skip(3).step_by(2))
}

/// Does the same for an enum that is encoded by hand, from its source.
fn missing_in(source: &str, name: &str, text: &str) -> String {
    let body = source.split_once(&format!("pub enum {name} {{")).unwrap().1;
    let lines = body.split_once("\n}").unwrap().0.lines().filter_map(|it| it.strip_prefix("    "));
    let names = lines.filter_map(|it| it.split(|it: char| !it.is_alphabetic()).next());
    lacking(text, names.filter(|it| !it.is_empty()))
}

fn sample<T: std::fmt::Debug>(make: fn(&mut Dice) -> T) -> String {
    let dice = &mut Dice::new(0);
    (0..600).map(|_| format!("{:?} ", make(dice))).collect()
}

#[test]
fn generators_lack_only_the_commands_of_leaders() {
    let text = &sample(|dice| {
        (dice.command(7), dice.extended_command(7), dice.admin_command(), dice.whole_command(7))
    });
    let source = include_str!("../../../protocol/store/command/mod.rs");
    assert_eq!(missing_in(source, "Command", text), "Inline Resync BoundEvents SetMemory Values");
    assert_eq!([missing::<Operation>(text), missing::<Predicate>(text)], [""; 2]);
    assert_eq!(
        missing::<history::Command>(text),
        "SetDefaultBudget SetLag Clear Forget Blank Blanked"
    );
    assert_eq!([missing::<history::Scope>(text), missing::<etcd::Command>(text)], [""; 2]);
    assert_eq!([missing::<etcd::Operation>(text), missing::<etcd::Target>(text)], [""; 2]);
}

#[test]
fn generators_lack_only_the_queries_that_name_no_key() {
    let text = &sample(|dice| (dice.query(), dice.extended_query()));
    let source = include_str!("../../../protocol/store/queries/mod.rs");
    assert_eq!([missing_in(source, "Query", text), missing::<history::Query>(text)], [""; 2]);
    assert_eq!(missing::<etcd::Query>(text), "Status");
}
