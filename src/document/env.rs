//! `.env` files. Unlike the dotenv libraries, this never replaces `$NAME`: that would put the
//! variables of whoever imports the file into the store.

use crate::{Entry, Error, sections};
use std::collections::BTreeMap;

/// Variables that a shell runs, expands or evaluates, or with which a program loads code.
const ACTIVE: &str = "PS0 PS1 PS2 PS3 PS4 PROMPT PROMPT_COMMAND BASH_ENV BASHPID MAILPATH \
    MAILCHECK RANDOM SRANDOM OPTIND HISTCMD HISTSIZE SECONDS LINENO UID EUID GID EGID PPID SHLVL \
    COLUMNS LINES TMOUT LD_PRELOAD LD_AUDIT";

/// Reads a value that begins with a quote. Returns the text after it.
fn quoted<'a>(text: &'a str, value: &mut String) -> Option<&'a str> {
    let mut rest = text.chars();
    let quote = rest.next()?;
    loop {
        match rest.next()? {
            // A shell's way to write an apostrophe.
            '\'' if quote == '\'' && rest.as_str().starts_with(r"\''") => value.push(rest.nth(2)?),
            c if c == quote => return Some(rest.as_str()),
            '\\' if quote == '"' => match rest.next()? {
                'n' => value.push('\n'),
                'r' => value.push('\r'),
                't' => value.push('\t'),
                c @ ('"' | '\\' | '$' | '`') => value.push(c),
                c => value.extend(['\\', c]),
            },
            c => value.push(c),
        }
    }
}

fn is_blank(text: &str) -> bool {
    text.trim().is_empty() || text.trim_start().starts_with('#')
}

/// Also accepts systemd's comments.
fn is_blank_line(line: &str) -> bool {
    is_blank(line) || line.trim_start().starts_with(';')
}

fn first_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

/// Reads the assignment in the first line. Returns its name, its value and the further lines.
fn assignment(text: &str) -> Result<(&str, String, &str), &'static str> {
    let (name, raw) = first_line(text).0.split_once('=').ok_or("expected NAME=VALUE")?;
    let after = text[name.len() + 1..].trim_start_matches([' ', '\t']);
    let name = name.trim().strip_prefix("export ").unwrap_or(name).trim();
    if name.is_empty()
        || name.starts_with("//")
        || name.contains(|c: char| c.is_whitespace() || "'\"".contains(c))
    {
        return Err("expected NAME=VALUE");
    }
    if !after.starts_with(['"', '\'', '`']) {
        let comment = [" #", "\t#"].into_iter().filter_map(|it| raw.find(it)).min();
        let further = first_line(text).1;
        let is_continued = comment.is_none() && raw.trim_end_matches('\r').ends_with('\\');
        if is_continued && !first_line(further).0.trim().is_empty() {
            return Err(
                "a shell would continue this line after its backslash, and a dotenv library \
                        would not: join the lines, or put the value in single quotes",
            );
        }
        return Ok((name, raw[..comment.unwrap_or(raw.len())].trim().into(), further));
    }
    let mut value = String::new();
    match first_line(quoted(after, &mut value).ok_or("a quote is not closed")?) {
        (tail, rest) if is_blank(tail) => Ok((name, value, rest)),
        _ => Err("text follows the closing quote: put the value in another kind of quotes"),
    }
}

pub(crate) fn read(text: &str) -> Result<Vec<Entry>, Error> {
    let other_end = if text.contains('\n') { "\r\n" } else { "\r" };
    // CRLF belongs to a value only if all lines outside of quotes end with LF, as in an export.
    if text.contains("\r\n")
        && let Ok((entries, true)) = assignments(text)
    {
        return Ok(entries);
    }
    assignments(&text.replace(other_end, "\n")).map(|(entries, _)| entries)
}

/// Also returns whether each line outside of quotes ends with a bare LF.
fn assignments(mut text: &str) -> Result<(Vec<Entry>, bool), Error> {
    let mut entries = Vec::new();
    let mut line = 1;
    let mut has_bare_ends = true;
    while !text.is_empty() {
        // Joined files have a mark at the start of each.
        text = text.trim_start_matches('\u{feff}');
        let (first, mut rest) = first_line(text);
        if !is_blank_line(first) {
            let (name, value, further) = assignment(text).map_err(|why| Error::at(line, why))?;
            entries.push(Entry::text(name.into(), value, line));
            rest = further;
        }
        let lines = &text[..text.len() - rest.len()];
        line += lines.matches('\n').count();
        has_bare_ends &= lines.ends_with('\n') && !lines.ends_with("\r\n");
        text = rest;
    }
    Ok((entries, has_bare_ends))
}

/// Returns the keys by their variables. Each character that such a name cannot have becomes `_`.
///
/// # Errors
/// Returns the reason why a key cannot be a variable.
pub fn variables(entries: &[Entry]) -> Result<BTreeMap<String, &Entry>, String> {
    let mut all = BTreeMap::new();
    for entry @ Entry { name: key, value, .. } in sections::settings(entries) {
        let mut name = key.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        if name.chars().next().is_none_or(|first| first.is_ascii_digit()) {
            name.insert(0, '_');
        }
        if value.contains('\0') {
            return Err(format!("the value of {key:?} has a zero byte, which no variable can"));
        }
        if ACTIVE.split(' ').any(|it| it == name) && !value.bytes().all(|it| it.is_ascii_digit()) {
            return Err(format!("the key {key:?} would become {name}, which can run code"));
        }
        if let Some(Entry { name: other, .. }) = all.insert(name.clone(), entry) {
            return Err(format!("the keys {other:?} and {key:?} would both become {name}"));
        }
    }
    Ok(all)
}

/// Returns whether all readers take a value in single quotes as it is. python-dotenv reads escapes
/// and `${NAME}` there.
fn fits_single_quotes(value: &str) -> bool {
    !["'", "\r", r"\\", "${"].iter().any(|it| value.contains(it)) && !value.ends_with('\\')
}

/// Does the same for double quotes, where each reader knows other escapes.
fn fits_double_quotes(value: &str) -> bool {
    let next = value.chars().skip(1).map(Some).chain([None]);
    value.chars().zip(next).all(|pair| match pair {
        ('"' | '`' | '\r', _) => false,
        ('$', next) => next.is_none_or(|next| next == ' '),
        ('\\', next) => next.is_some_and(|next| !"\\'\"$`\nabfnrtv".contains(next)),
        _ => true,
    })
}

/// Returns whether the dotenv libraries misread a value, however it is quoted for a shell.
fn is_misread(value: &str) -> bool {
    !fits_single_quotes(value) && !fits_double_quotes(value)
}

/// Writes a value with the fewest quotes. Docker removes none, and systemd and the dotenv libraries
/// join no parts. If no quoting suits all readers, it is that of a shell.
fn write_value(value: &str, to: &mut String) {
    if value.chars().all(|c| c.is_alphanumeric() || "_-.,:/@%+=?*".contains(c)) {
        to.push_str(value);
    } else if !fits_single_quotes(value) && fits_double_quotes(value) {
        to.extend(["\"", value, "\""]);
    } else if !value.contains('\'') {
        to.extend(["'", value, "'"]);
    } else {
        let escaped = |c| "\"\\$`".contains(c).then_some('\\').into_iter().chain([c]);
        to.extend(['"'].into_iter().chain(value.chars().flat_map(escaped)).chain(['"']));
    }
}

/// Returns the names of the keys whose values [`write`] can quote only for shells and systemd.
pub fn misread(entries: &[Entry]) -> impl Iterator<Item = &str> {
    entries.iter().filter(|entry| is_misread(&entry.value)).map(|entry| &*entry.name)
}

/// Writes keys as assignments of their [`variables`].
///
/// # Errors
/// Returns the reason why a key cannot be written.
pub fn write(entries: &[Entry]) -> Result<String, String> {
    let mut text = String::new();
    for (name, entry) in variables(entries)? {
        if is_misread(&entry.value) {
            text.extend(["# warning: dotenv libraries may misread the value of ", &name, "\n"]);
        }
        text.extend([&name, "="]);
        write_value(&entry.value, &mut text);
        text.push('\n');
    }
    Ok(text)
}
