//! `--print-config`

use super::layers::{Setting, Source};
use crate::cli::Failure;
use crate::cli::output::out;

/// Prints the settings as a file that sets them. Defaults are comments.
pub(in crate::cli) fn print(settings: &[Setting]) -> Result<(), Failure> {
    let lines: Vec<(String, String)> = settings.iter().map(line).collect();
    let width = lines.iter().map(|(setting, _)| setting.chars().count()).max().unwrap_or(0).min(50);
    let text: String =
        lines.iter().map(|(setting, from)| format!("{setting:width$}  # {from}\n")).collect();
    out::raw(text.as_bytes())
}

/// Returns a setting as in the file, and its source.
fn line(setting: &Setting) -> (String, String) {
    let Setting { key, value, source } = setting;
    let value = value.as_ref().map(|value| match value.as_str() {
        "true" | "false" => value.clone(),
        // Without leading zeros, which TOML does not allow.
        number if number.parse::<i64>().is_ok_and(|n| n.to_string() == number) => value.clone(),
        // The escapes of JSON are also those of TOML.
        text => serde_json::Value::from(text).to_string(),
    });
    let from = match source {
        Source::Flag => format!("--{key}"),
        Source::Variable => format!("COPYCAT_{}", key.to_uppercase().replace('-', "_")),
        Source::File(path, line) => format!("{}, line {line}", path.display()),
        Source::Default => "default".into(),
    };
    let sets = match (source, value) {
        (Source::Default, Some(value)) => format!("#{key} = {value}"),
        (_, Some(value)) => format!("{key} = {value}"),
        (_, None) => format!("#{key} ="),
    };
    (sets, from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_toml_and_names_its_source() {
        let outcome = |value: Option<&str>, source| {
            let (sets, from) =
                line(&Setting { key: "segment-size".into(), value: value.map(Into::into), source });
            format!("{sets}|{from}")
        };
        assert_eq!(outcome(Some("1"), Source::Flag), "segment-size = 1|--segment-size");
        assert_eq!(
            outcome(Some("a\"b"), Source::Variable),
            r#"segment-size = "a\"b"|COPYCAT_SEGMENT_SIZE"#
        );
        let file = Source::File("/etc/copycat.toml".into(), 3);
        assert_eq!(outcome(Some("true"), file), "segment-size = true|/etc/copycat.toml, line 3");
        assert_eq!(outcome(Some("007"), Source::Default), "#segment-size = \"007\"|default");
        assert_eq!(outcome(None, Source::Default), "#segment-size =|default");
    }
}
