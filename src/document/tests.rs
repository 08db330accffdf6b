use crate::Format::{Env, Json, Properties, Toml, Yaml};
use crate::*;
use proptest::prelude::*;
use proptest::sample::select;

fn read(format: Format, text: &str) -> Vec<Entry> {
    parse(format, text, Options::default()).unwrap()
}

fn keys(format: Format, text: &str) -> Vec<String> {
    let entries = read(format, text);
    entries.iter().map(|it| format!("{}={}", it.name, it.value)).collect()
}

fn entry(name: &str, value: &str) -> Entry {
    Entry::text(name.into(), value.into(), 0)
}

#[test]
fn names_join_and_values_keep_their_spelling() {
    let json = r#"{"a": {"v": 1.10, "id": 123456789012345678901234567890, "e": 1E999},
        "l": [1.10, "\ud83d\ude00", {"b": null}], "none": {}, "s": "1\n"}"#;
    let list = r#"l=[1.10,"😀",{"b":null}]"#;
    let wanted =
        ["a/e=1E999", "a/id=123456789012345678901234567890", "a/v=1.10", list, "none={}", "s=1\n"];
    assert_eq!(keys(Json, &format!("\u{feff}{json}")), wanted);
    let yaml =
        "---\na:\n  v: 1.10\n  no: no\n  id: 007\n  none:\nl:\n- 007\n- 1.10\n- '1'\n- ~\n---\n";
    assert_eq!(
        keys(Yaml, yaml),
        ["a/id=007", "a/no=no", "a/none=", "a/v=1.10", r#"l=["007",1.10,"1",null]"#]
    );
    let toml = "v = 1.10\n[a]\nn = 1_000\nd = 2026-05-01T12:00:00Z\n[[l]]\nz = 0x1F\nb = 'x'";
    assert_eq!(
        keys(Toml, toml),
        ["a/d=2026-05-01T12:00:00Z", "a/n=1_000", r#"l=[{"z":31,"b":"x"}]"#, "v=1.10"]
    );
    assert_eq!(keys(Yaml, "# nothing\n"), [""; 0]);
}

#[test]
fn yaml_merges_and_aliases_are_resolved() {
    let yaml = "a: &a {x: 1, y: 1}\nb: &b {y: 2, z: 2}\nc: {<<: [*a, *b], x: 3}\nd: *b";
    assert_eq!(keys(Yaml, yaml)[4..], ["c/x=3", "c/y=1", "c/z=2", "d/y=2", "d/z=2"]);
}

#[test]
fn env_files_expand_nothing() {
    let env = "# c\r\nexport A=$HOME#1 # c\r\nB=\"x\\n\\\"${A}\" # c\n\
               C='two\nlines'\nD=\nE=1\nE = 007\nF= # c";
    assert_eq!(keys(Env, env), ["A=$HOME#1", "B=x\n\"${A}", "C=two\nlines", "D=", "E=007", "F="]);
    assert_eq!(keys(Env, "A=1\rB=2\r"), ["A=1", "B=2"]);
}

#[test]
fn env_files_have_no_continued_lines_and_comments_are_no_keys() {
    assert_eq!(keys(Env, ";OLD=1\n ; A=2\nB=C:\\logs\\\n\nC=x\\"), ["B=C:\\logs\\", "C=x\\"]);
    for (text, cause) in [
        ("OPTIONS=-Xmx1g \\\n  -Dmode=fast\n", "continue"),
        ("A=1\\\r\nB=2\r\n", "continue"),
        ("//OLD=1\n", "NAME=VALUE"),
    ] {
        let error = parse(Env, text, Options::default()).unwrap_err();
        assert!(error.line == 1 && error.message.contains(cause), "{text:?}: {error:?}");
    }
}

#[test]
fn env_values_are_quoted_for_all_readers_or_come_with_a_warning() {
    for (value, quoted) in
        [("$HOME \\d", r"'$HOME \d'"), ("it's 5$", r#""it's 5$""#), (r"it's \d", r#""it's \d""#)]
    {
        assert_eq!(env::write(&[entry("A", value)]).unwrap(), format!("A={quoted}\n"));
        assert_eq!(env::misread(&[entry("A", value)]).count(), 0);
    }
    for value in [r"\\nas\conf", r"C:\logs\", "it's$ecret", r#"["O'Brien"]"#, "${HOME}", "a\r\nb"] {
        let entries = [entry("a/b", value)];
        let text = env::write(&entries).unwrap();
        assert!(text.starts_with("# warning") && env::misread(&entries).eq(["a/b"]), "{text}");
        assert_eq!(keys(Env, &text), [format!("a_b={value}")]);
    }
}

#[test]
fn keys_below_an_empty_section_are_nested_and_folders_are_no_settings() {
    let mut entries = read(Yaml, "flags: {}\nlimits:\nnone: null\nstays: {}\nname: x\n");
    let later = ["flags/new", "flags-x", "limits/a", "none/b", "name/c"];
    entries.extend(later.map(|name| entry(name, "1")));
    entries.extend(["", "db/", "flags/"].map(|folder| entry(folder, "")));
    let document: serde_json::Value = serde_json::from_str(&to_json(&entries)).unwrap();
    let expected = serde_json::json!({
        "flags": { "new": "1" }, "flags-x": "1", "limits": { "a": "1" }, "none": { "b": "1" },
        "stays": {}, "name": "x", "name/c": "1",
    });
    assert_eq!(document, expected);
    let variables = env::variables(&entries).unwrap().into_keys();
    assert!(variables.eq([
        "flags_new",
        "flags_x",
        "limits_a",
        "name",
        "name_c",
        "none_b",
        "stays"
    ]));
    assert_eq!(to_yaml(&[entry("db/", "")]), "{}\n");
}

#[test]
fn properties_have_separators_escapes_and_continued_lines() {
    let text =
        "! c\\\na.b = 1.10 \r\nc\\ d:\\u00e9\\ud83d\\ude00\nlist x, \\\n   y\\\\\nflag\nend=\\";
    assert_eq!(keys(Properties, text), ["a.b=1.10 ", "c d=é😀", "end=", "flag=", "list=x, y\\"]);
}

#[test]
fn errors_name_their_line() {
    let level = |n: usize| format!("a{n}: &a{n} [{}]\n", format!("*a{},", n - 1).repeat(9));
    let laughs = String::from_iter(["a0: &a0 x\n".into()].into_iter().chain((1..12).map(level)));
    let chain = (1..99).map(|n| format!("a{n}: &a{n} [*a{}]\n", n - 1));
    let chain = String::from_iter(["a0: &a0 x\n".into()].into_iter().chain(chain));
    let deep = "[".repeat(100_000) + &"]".repeat(100_000);
    for (format, text, line, cause) in [
        (Json, "{/* a\nb */\n\"a\": 1 2}", 3, "invalid JSON"),
        (Json, "{\n/* a", 2, "invalid JSON"),
        (Properties, "a=1\n#---\na=2", 3, "second of 2 documents"),
        (Properties, "a=1\n<<<<<<< HEAD\nb=1\n=======\nb=2\n>>>>>>> x\n", 2, "conflict"),
        (Env, "A=\"[\"a\"]\"", 1, "closing quote"),
        (Env, "A=\"x\nB=\"y\"\n", 1, "closing quote"),
        (Json, "", 1, "invalid JSON"),
        (Json, "{\n\"a\": \"\\ud83d\"}", 2, "invalid JSON"),
        (Json, "{\"a\": 1,\n\"a\": 2}", 2, "twice"),
        (Json, "{\"a\": {\"b\": 1},\n\"a/b\": 2}", 2, "also in line 1"),
        (Json, "\n[1]", 2, "top level"),
        (Json, &deep, 1, "deeper"),
        (Yaml, &deep, 1, ""),
        (Yaml, "a: 1\nb: c: d", 2, "invalid YAML"),
        (Yaml, "a: 1\n---\nb: 2", 3, "second of 2 documents"),
        (Yaml, "a: 1\nb: !vault x", 2, "!vault"),
        (Yaml, "a: &a\n  b: *a", 2, "alias"),
        (Yaml, "a: 1\n? [b]\n: c", 2, "cannot be a name"),
        (Yaml, &laughs, 1, "too large"),
        (Yaml, &chain, 66, "deeper"),
        (Toml, "a = 1\nb = ", 2, "invalid TOML"),
        (Toml, &format!("a = {deep}"), 1, "invalid TOML"),
        (Env, "A='1\n2'\nB", 3, "NAME=VALUE"),
        (Env, "\nA=\"1", 2, "not closed"),
        (Properties, "a=\\\n1\nb=\\u12", 3, "\\u"),
    ] {
        let error = parse(format, text, Options::default()).unwrap_err();
        assert!(error.line == line && error.message.contains(cause), "{text:.40}: {error:?}");
    }
    assert_eq!(check(Yaml, "- !Ref a\n---\nb"), Ok(()));
}

#[test]
fn exports_keep_types_and_are_easy_to_read() {
    let yaml = "db:\n  hosts: [\"a\",1]\n  port: 5432\n  tls: \"no\"\nmotd: |\n  a\n  b\nname: x\n";
    assert_eq!(to_yaml(&read(Yaml, yaml)), yaml);
    let json = "{\n  \"a\": \"1\",\n  \"a/b\": {\n    \"c\": 1.10\n  }\n}\n";
    assert_eq!(to_json(&read(Json, json)), json);
    let put = [("l", " [1, 2]\n"), ("n", "5\n"), ("o", "{\"a\":1}")];
    let put = put.map(|(name, value)| Entry { content_type: JSON.into(), ..entry(name, value) });
    assert_eq!(to_yaml(&put), "l: [1,2]\n\"n\": 5\no: \"{\\\"a\\\":1}\"\n");
}

#[test]
fn values_without_quotes_keep_their_meaning() {
    let yaml = "a: False\nb:\nc: 0x1F\nd: .5\ne: no\nf: 0755\nl: [no,0755,\"on\",1e3]\n";
    assert_eq!(to_yaml(&read(Yaml, yaml)), yaml);
    let json =
        r#"{"a":false,"b":null,"c":31,"d":0.5,"e":"no","f":"0755","l":["no","0755","on",1e3]}"#;
    assert_eq!(to_json(&read(Yaml, yaml)).replace(['\n', ' '], ""), json);
    let toml = "a = 0o17\nb = 1e3\nc = -inf\nd = 07:32:00";
    assert_eq!(to_yaml(&read(Toml, toml)), "a: 15\nb: 1.0e+3\nc: -.inf\nd: \"07:32:00\"\n");
}

#[test]
fn files_are_read_as_their_own_programs_read_them() {
    for (format, text, wanted) in [
        (Json, "{ // c\n\"a\": [1, /* \"x\" */ \"//\",],\n}", &[r#"a=[1,"//"]"#][..]),
        (Yaml, "a:\n  b: [\n    1\n  ]\n  c: |\n    x\n    ]\n", &["a/b=[1]", "a/c=x\n]\n"]),
        (Yaml, "a: ! 'x:'\nb: ! 1", &["a=x:", "b=1"]),
        (Toml, "a = \"\"\"\r\n1\r\n2\"\"\"\r\n", &["a=1\n2"]),
        (Env, "A='1\r\n2'\nB=3\n", &["A=1\r\n2", "B=3"]),
        (Env, "A='1\r\n2'\nB=\"\\r\\n\"\r\n", &["A=1\n2", "B=\r\n"]),
        (Env, "A='1\r\n2'", &["A=1\n2"]),
        (Env, "A=\"1\r\n2\"#c\r\n\u{feff}B=`'\" #`\nC='a'\\''b'", &["A=1\n2", "B='\" #", "C=a'b"]),
    ] {
        assert_eq!(keys(format, text), wanted);
    }
    let second = Options { document: 2.try_into().ok(), ..Options::default() };
    for (format, text) in [(Yaml, "---\n---\na: 1\n---\nb: x"), (Properties, "a=1\n#---\nb=x")] {
        assert_eq!(parse(format, text, second).unwrap()[0].name, "b");
    }
    assert!(parse(Json, "{}", second).unwrap_err().message.contains("no document 2"));
}

#[test]
fn no_key_becomes_shell_code() {
    let text = env::write(&[entry("1 $(x);/é", "'$(x)'\n"), entry("UID", "1000")]).unwrap();
    let warning = "# warning: dotenv libraries may misread the value of _1___x____";
    assert_eq!(text, format!("UID=1000\n{warning}\n_1___x____=\"'\\$(x)'\n\"\n"));
    for (entries, cause) in [
        (vec![entry("RANDOM", "a[$(x)]")], "can run code"),
        (vec![entry("PROMPT/COMMAND", "x")], "can run code"),
        (vec![entry("a/b", ""), entry("a.b", "")], "both"),
        (vec![entry("a", "\0")], "zero byte"),
    ] {
        assert!(env::write(&entries).unwrap_err().contains(cause));
    }
}

fn text(parts: &[&'static str]) -> impl Strategy<Value = String> + use<> {
    prop::collection::vec(select(parts.to_vec()), 0..5).prop_map(|parts| parts.concat())
}

const ODD: &[&str] = &[
    "a",
    "no",
    "1.10",
    "007",
    " ",
    "\n",
    "\n",
    "\r",
    "\t",
    "#",
    ": ",
    "- ",
    "'",
    "\"",
    "\\",
    "[1]",
    "[1, 2]",
    "{}",
    "{\"a\":1}",
    "null",
    "~",
    "é😀",
    "\u{85}",
    "\u{feff}",
    "<<",
    "---",
    "$a",
    "=",
];

proptest! {
    #[test]
    fn import_reverses_export(
        given in prop::collection::btree_map(
            (text(&["a", "b", "/", "/", "-"]), prop_oneof![Just(String::new()), text(ODD)])
                .prop_map(|(a, b)| a + &b),
            (text(ODD), any::<bool>()),
            0..8,
        ),
    ) {
        let long =
            [("n".repeat(2000), ("x".into(), false)), ("z/".repeat(99), ("[[1]]".into(), true))];
        let mut given = std::collections::BTreeMap::from_iter(given.into_iter().chain(long));
        given.retain(|name, (value, _)| !is_folder(name, value));
        let entries = Vec::from_iter(given.iter().map(|(name, (value, is_json))| Entry {
            content_type: if *is_json { JSON } else { TEXT }.into(),
            ..entry(name, value)
        }));
        let settings = sections::settings(&entries).into_iter();
        let wanted = Vec::from_iter(settings.map(|Entry { name, value, content_type, .. }| {
            // JSON that is exported without quotes loses its spaces.
            match content_type == JSON && !value.contains('"') && json::read(value).is_ok() {
                true => format!("{name}={}", String::from_iter(value.split_whitespace())),
                false => format!("{name}={value}"),
            }
        }));
        prop_assert_eq!(&keys(Json, &to_json(&entries)), &wanted);
        prop_assert_eq!(&keys(Yaml, &to_yaml(&entries)), &wanted);
        let value = &entries[0].value;
        let written = env::write(&[entry("A", value)]).unwrap();
        prop_assert_eq!(keys(Env, &written), [format!("A={value}")]);
    }

    #[test]
    fn no_text_makes_a_parser_panic(parts in prop::collection::vec(text(ODD), 0..4)) {
        for format in [Json, Yaml, Toml, Env, Properties] {
            let _ = parse(format, &parts.concat(), Options::default());
        }
    }
}
