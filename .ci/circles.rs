//! Fails if source files import each other in a cycle. `make verify` runs it.
//!
//! A module and its parents may import each other: they count as one unit spread over several
//! files. A re-export counts as an import from the file that defines the item. Test code is
//! ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::read_to_string;
use std::path::{Path, PathBuf};

/// The crate roots.
const ROOTS: [&str; 17] = [
    "src/lib.rs",
    "src/main.rs",
    "src/api/lib.rs",
    "src/listener/lib.rs",
    "src/backup/lib.rs",
    "src/client/lib.rs",
    "src/transport/lib.rs",
    "src/engine/lib.rs",
    "src/store/lib.rs",
    "src/etcd/lib.rs",
    "src/server/lib.rs",
    "src/runtime/lib.rs",
    "src/text/lib.rs",
    "src/tls/lib.rs",
    "src/protocol/lib.rs",
    "storage/src/lib.rs",
    "http/src/lib.rs",
];

type Name = Vec<String>;

#[derive(Default)]
struct Module {
    file: PathBuf,
    /// The imported names and the paths that they stand for.
    imports: BTreeMap<String, Name>,
    /// Every path mentioned in the file.
    paths: Vec<Name>,
}

/// Splits source text into words and punctuation. Drops comments and tests.
fn tokens(text: &str) -> Vec<String> {
    let chars: Vec<char> = text.chars().collect();
    let (mut found, mut at) = (Vec::new(), 0);
    while at < chars.len() {
        let next = chars.get(at + 1);
        match chars[at] {
            '/' if next == Some(&'/') => {
                at += chars[at..].iter().take_while(|&&c| c != '\n').count()
            }
            '"' => {
                let start = at + 1;
                at = start;
                while at < chars.len() && chars[at] != '"' {
                    at += if chars[at] == '\\' { 2 } else { 1 };
                }
                found.push(chars[start..at.min(chars.len())].iter().collect());
                at += 1;
            }
            // A character literal, not a lifetime.
            '\'' if next == Some(&'\\') || chars.get(at + 2) == Some(&'\'') => {
                at += 2;
                at += chars[at..].iter().take_while(|&&c| c != '\'').count() + 1;
            }
            c if c.is_alphanumeric() || c == '_' => {
                let word: String =
                    chars[at..].iter().take_while(|c| c.is_alphanumeric() || **c == '_').collect();
                at += word.chars().count();
                found.push(word);
            }
            ':' if next == Some(&':') => {
                found.push("::".into());
                at += 2;
            }
            c => {
                if !c.is_whitespace() {
                    found.push(c.into());
                }
                at += 1;
            }
        }
    }
    without_tests(&found)
}

/// Removes items behind `#[cfg(test)]`.
fn without_tests(tokens: &[String]) -> Vec<String> {
    let (mut kept, mut at) = (Vec::new(), 0);
    while at < tokens.len() {
        let start = tokens[at..tokens.len().min(at + 7)].join("");
        if !start.starts_with("#[cfg(test)]") {
            kept.push(tokens[at].clone());
            at += 1;
            continue;
        }
        // Skip to the end of the item: its block, its semicolon or a field's comma.
        at += tokens[at..].iter().take_while(|t| *t != "]").count() + 1;
        let mut depth = 0;
        while at < tokens.len() && depth >= 0 {
            let token = tokens[at].as_str();
            depth += match token {
                "{" | "(" | "[" => 1,
                "}" | ")" | "]" => -1,
                _ => 0,
            };
            at += usize::from(depth >= 0);
            if depth == 0 && ["}", ";", ","].contains(&token) {
                break;
            }
        }
    }
    kept
}

/// Parses one tree of a `use` declaration, prefixed with `start`.
fn tree(tokens: &[String], at: &mut usize, start: &[String], into: &mut Vec<(String, Name)>) {
    let mut path = start.to_vec();
    while *at < tokens.len() {
        match tokens[*at].as_str() {
            "{" => {
                *at += 1;
                while *at < tokens.len() && tokens[*at] != "}" {
                    assert!(tokens[*at] != ";", "not a `use` declaration: {path:?}");
                    tree(tokens, at, &path, into);
                    if tokens.get(*at).is_some_and(|t| t == ",") {
                        *at += 1;
                    }
                }
                *at += 1;
                return;
            }
            "," | ";" | "}" => break,
            "::" => {}
            "as" => {
                into.push((tokens[*at + 1].clone(), path));
                *at += 2;
                return;
            }
            "self" if !path.is_empty() => {}
            word => path.push(word.into()),
        }
        *at += 1;
    }
    into.push((path.last().cloned().unwrap_or_default(), path));
}

fn read(file: PathBuf, name: Name, modules: &mut BTreeMap<Name, Module>) {
    let text = read_to_string(&file).unwrap_or_else(|e| panic!("{}: {e}", file.display()));
    let tokens = tokens(&text);
    let stem = file.file_stem().and_then(|s| s.to_str()).unwrap_or_default();
    let parent = file.parent().unwrap_or(Path::new("."));
    let folder =
        if ["lib", "main", "mod"].contains(&stem) { parent.into() } else { parent.join(stem) };
    let (mut module, mut at) = (Module { file, ..Module::default() }, 0);
    while at < tokens.len() {
        let word = tokens[at].as_str();
        if word == "mod" && tokens.get(at + 2).is_some_and(|t| t == ";") {
            let child = &tokens[at + 1];
            let files = [folder.join(format!("{child}.rs")), folder.join(child).join("mod.rs")];
            if let Some(file) = files.into_iter().find(|file| file.exists()) {
                let name = name.iter().chain([child]).cloned().collect();
                read(file, name, modules);
            }
        } else if word == "use" && tokens.get(at + 1).is_some_and(|t| t != "<") {
            let mut found = Vec::new();
            at += 1;
            tree(&tokens, &mut at, &[], &mut found);
            module.paths.extend(found.iter().map(|(_, path)| path.clone()));
            module.imports.extend(found);
        } else if tokens.get(at + 1).is_some_and(|t| t == "::")
            && (at == 0 || tokens[at - 1] != "::")
        {
            let mut path = vec![tokens[at].clone()];
            while tokens.get(at + 1).is_some_and(|t| t == "::") && at + 2 < tokens.len() {
                at += 2;
                path.push(tokens[at].clone());
            }
            module.paths.push(path);
        }
        at += 1;
    }
    modules.insert(name, module);
}

/// Returns the module that defines `path` as seen from module `from`.
fn definer(modules: &BTreeMap<Name, Module>, from: &Name, path: &Name, depth: u8) -> Option<Name> {
    let (mut at, mut rest) = (from.clone(), path.as_slice());
    match rest.first()?.as_str() {
        "crate" => (at, rest) = (from[..1].to_vec(), &rest[1..]),
        "self" => rest = &rest[1..],
        "super" => {}
        first => {
            let child: Name = from.iter().cloned().chain([first.to_string()]).collect();
            let import =
                modules[from].imports.get(first).filter(|import| import.len() > 1 && depth < 9);
            if let Some(import) = import.filter(|_| !modules.contains_key(&child)) {
                let whole = import.iter().chain(&rest[1..]).cloned().collect();
                return definer(modules, from, &whole, depth + 1);
            }
            modules.get(&child)?;
        }
    }
    while rest.first().is_some_and(|word| word == "super") && at.len() > 1 {
        at.pop();
        rest = &rest[1..];
    }
    while let Some(word) = rest.first() {
        at.push(word.clone());
        if !modules.contains_key(&at) {
            at.pop();
            let import =
                modules[&at].imports.get(word).filter(|import| import.len() > 1 && depth < 9);
            return import.and_then(|import| definer(modules, &at, import, depth + 1)).or(Some(at));
        }
        rest = &rest[1..];
    }
    Some(at)
}

fn main() {
    let mut modules = BTreeMap::new();
    for root in ROOTS {
        read(root.into(), vec![root.into()], &mut modules);
    }
    let mut uses: BTreeMap<&Name, BTreeSet<Name>> = BTreeMap::new();
    for (name, module) in &modules {
        let found = module.paths.iter().filter_map(|path| definer(&modules, name, path, 0));
        // Exclude the module itself, its parents and its children.
        let foreign = |other: &Name| !name.starts_with(other) && !other.starts_with(name);
        uses.insert(name, found.filter(foreign).collect());
    }
    let reaches = |from: &Name, to: &Name| {
        let (mut seen, mut open) = (BTreeSet::new(), vec![from]);
        while let Some(next) = open.pop() {
            for other in &uses[next] {
                if seen.insert(other) {
                    open.push(other);
                }
            }
        }
        seen.contains(to)
    };
    let mut circles = 0;
    for (name, used) in &uses {
        for other in used.iter().filter(|other| reaches(other, name)) {
            circles += 1;
            eprintln!("{} uses {}", modules[*name].file.display(), modules[other].file.display());
        }
    }
    if circles > 0 {
        eprintln!(
            "error: the files above import each other in circles: move what they share into \
                   one of them, or below both"
        );
        std::process::exit(1);
    }
    println!("circles: none in {} files", modules.len());
}
