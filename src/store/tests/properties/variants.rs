//! The generators make every kind of command and query, so that no new one escapes the properties.

use super::*;
use crate::{Command, Operation, Predicate};
use copycat_extension::{self as extension, etcd, history};
use serde::de::DeserializeOwned;
use serde::de::value::{Error, StrDeserializer};
use std::collections::BTreeSet;

/// Returns the names of the variants that a text lacks. Serde lists them in an error.
fn missing<T: DeserializeOwned>(text: &str) -> String {
    let words = BTreeSet::from_iter(text.split(|it: char| !it.is_alphabetic()));
    let error = T::deserialize(StrDeserializer::<Error>::new("?")).err().unwrap().to_string();
    let names = Vec::from_iter(error.split('`').skip(3).step_by(2));
    assert!(names.len() > 1, "{error}");
    Vec::from_iter(names.into_iter().filter(|name| !words.contains(name))).join(" ")
}

fn sample<T: std::fmt::Debug>(make: fn(&mut Dice) -> T) -> String {
    let dice = &mut Dice::new(0);
    (0..600).map(|_| format!("{:?} ", make(dice))).collect()
}

#[test]
fn generators_lack_only_the_commands_of_leaders() {
    let text = &sample(|dice| dice.command(7));
    assert_eq!(missing::<Command>(text), "Inline Resync BoundEvents");
    assert_eq!([missing::<Operation>(text), missing::<Predicate>(text)], [""; 2]);
    let text = &sample(|dice| (dice.extended_command(7), dice.admin_command()));
    assert_eq!(missing::<extension::Command>(text), "SetMemory Values");
    assert_eq!(missing::<history::Command>(text), "SetDefaultBudget SetLag Clear Forget");
    assert_eq!([missing::<history::Scope>(text), missing::<etcd::Command>(text)], [""; 2]);
    assert_eq!([missing::<etcd::Operation>(text), missing::<etcd::Target>(text)], [""; 2]);
}

#[test]
fn generators_lack_only_the_queries_that_name_no_key() {
    assert_eq!(missing::<Query>(&sample(Dice::query)), "");
    let text = &sample(Dice::extended_query);
    assert_eq!([missing::<extension::Query>(text), missing::<history::Query>(text)], [""; 2]);
    assert_eq!(missing::<etcd::Query>(text), "Status");
}
