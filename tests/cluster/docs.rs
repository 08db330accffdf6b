//! Checks the manual. Its links must resolve, and its shell blocks are run unchanged.
//!
//! A comment right above a block controls how it is run. Without one, the block continues in the
//! shell of the previous block.
//!
//! - `<!-- run anew -->`: a new shell with an empty directory and its own network, so that the
//!   ports are those of the text.
//! - `<!-- run after: COMMAND -->`, `<!-- run anew after: COMMAND -->`: the shell runs the command
//!   first.
//! - `<!-- not run: WHY -->`: the block is not run.
//!
//! Every command must succeed (`curl` does if there is an answer). After a command, `# → …` shows
//! its output. The parts between `…` and blanks must appear in this order. A remark in parentheses
//! after three blanks is ignored.

use crate::harness::{Directory, alone, beside, binary, copycat};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

/// Time limit for all blocks of a shell together.
const PATIENCE: Duration = Duration::from_secs(300);
/// Printed before each command, and after each that fails, followed by its line number.
const BEGIN: &str = "@@begin ";
const FAILED: &str = "@@failed ";

/// The way a block is run.
#[derive(Debug, PartialEq, Eq)]
enum How {
    NotAtAll,
    Here,
    Anew,
}

#[derive(Debug)]
struct Block {
    how: How,
    /// A command to run first.
    after: Option<String>,
    /// Number of the first line.
    line: usize,
    lines: Vec<String>,
}

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn pages(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if entry.is_dir() {
            found.extend(pages(&entry));
        } else if entry.extension().is_some_and(|extension| extension == "md") {
            found.push(entry);
        }
    }
    found.sort();
    found
}

/// Parses the comment above a block.
fn how(line: &str) -> Result<(How, Option<String>), String> {
    let Some(said) = line.strip_prefix("<!--").and_then(|line| line.strip_suffix("-->")) else {
        return Ok((How::Here, None));
    };
    match said.trim() {
        "run anew" => Ok((How::Anew, None)),
        other => match other.split_once(": ") {
            Some(("not run", why)) if !why.is_empty() => Ok((How::NotAtAll, None)),
            Some(("run after", command)) => Ok((How::Here, Some(command.into()))),
            Some(("run anew after", command)) => Ok((How::Anew, Some(command.into()))),
            _ => Err(format!("{other:?} is not a valid comment for a shell block")),
        },
    }
}

/// Returns the shell blocks of a page.
fn blocks(page: &str) -> Result<Vec<Block>, String> {
    let (mut found, mut open) = (Vec::<Block>::new(), None::<bool>);
    let mut above = "";
    for (number, line) in page.lines().enumerate() {
        match (line.strip_prefix("```"), open) {
            (Some(kind), None) => {
                let is_shell = matches!(kind, "sh" | "bash" | "shell" | "console");
                open = Some(is_shell);
                if is_shell {
                    let (how, after) =
                        how(above).map_err(|e| format!("line {}: {e}", number + 1))?;
                    found.push(Block { how, after, line: number + 2, lines: Vec::new() });
                }
            }
            (Some(_), Some(_)) => open = None,
            (None, Some(true)) => found.last_mut().unwrap().lines.push(line.into()),
            (None, _) => {}
        }
        above = line;
    }
    Ok(found)
}

/// Groups the blocks by shell. Drops those that are not run.
fn shells(blocks: Vec<Block>) -> Vec<Vec<Block>> {
    let mut shells: Vec<Vec<Block>> = Vec::new();
    for block in blocks.into_iter().filter(|block| block.how != How::NotAtAll) {
        match (&block.how, shells.last_mut()) {
            (How::Here, Some(shell)) => shell.push(block),
            _ => shells.push(vec![block]),
        }
    }
    shells
}

/// Returns a script in which each line has the same number as on the page.
fn script(shell: &[Block]) -> String {
    let mut lines =
        vec![String::new(); shell.last().map_or(0, |block| block.line + block.lines.len())];
    let trap = |line: &str, on: &str| format!(r#"trap 'printf "\n{line}%s\n" "$LINENO"' {on}"#);
    let trap = format!("{}; {}", trap(BEGIN, "DEBUG"), trap(FAILED, "ERR"));
    lines[0] = trap;
    for block in shell {
        if let Some(after) = &block.after {
            // The line of the fence is free. The command may fail, because it is not part of the
            // page.
            lines[block.line - 2] = format!("trap - ERR; {after}; {}", lines[0]);
        }
        lines[block.line - 1..][..block.lines.len()].clone_from_slice(&block.lines);
    }
    lines.join("\n") + "\n"
}

/// The output of one command, with the command's line number.
#[derive(Debug, Default)]
struct Ran {
    line: usize,
    out: String,
    failed: bool,
}

fn ran(output: &str) -> Vec<Ran> {
    let mut all = vec![Ran::default()];
    for line in output.lines() {
        if let Some(number) = line.strip_prefix(BEGIN) {
            all.push(Ran { line: number.parse().unwrap(), ..Ran::default() });
        } else if line.starts_with(FAILED) {
            all.last_mut().unwrap().failed = true;
        } else {
            let out = &mut all.last_mut().unwrap().out;
            out.push_str(line);
            out.push('\n');
        }
    }
    all
}

/// Returns the parts of the output that a line claims for its command.
fn claim(line: &str) -> Option<Vec<&str>> {
    let (_, claim) = line.split_once("# → ")?;
    let claim = claim.split("   (").next()?;
    Some(claim.split('…').flat_map(str::split_whitespace).collect())
}

fn holds_in_order(mut text: &str, parts: &[&str]) -> bool {
    parts.iter().all(|part| match text.split_once(part) {
        Some((_, rest)) => {
            text = rest;
            true
        }
        None => false,
    })
}

/// Returns the faults found in the run of a shell.
fn faults(shell: &[Block], output: &str) -> Vec<String> {
    let (ran, mut faults) = (ran(output), Vec::new());
    for block in shell {
        let last = block.line + block.lines.len();
        if !ran.iter().any(|ran| (block.line..last).contains(&ran.line)) {
            faults.push(format!("line {}: the block was not reached", block.line));
        }
        for failed in ran.iter().filter(|ran| ran.failed && (block.line..last).contains(&ran.line))
        {
            faults.push(format!(
                "line {}: the command failed with this output:\n{}",
                failed.line, failed.out
            ));
        }
        for (at, line) in block.lines.iter().enumerate() {
            let (Some(parts), number) = (claim(line), block.line + at) else { continue };
            // The command may begin on an earlier line, and run in a loop.
            let begun = ran
                .iter()
                .map(|ran| ran.line)
                .filter(|&line| line <= number)
                .max()
                .unwrap_or_default();
            let printed: String =
                ran.iter().filter(|ran| ran.line == begun).map(|ran| ran.out.as_str()).collect();
            if !holds_in_order(&printed, &parts) {
                faults
                    .push(format!("line {number}: expected {parts:?} in this output:\n{printed}"));
            }
        }
    }
    faults
}

/// Creates a shell with its own network, processes and directory.
fn shell(directory: &Directory, words: &str) -> Command {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let own = Path::new(binary()).parent().unwrap().to_path_buf();
    let path = std::env::join_paths([own].into_iter().chain(std::env::split_paths(&path))).unwrap();
    let mut command = Command::new("unshare");
    command
        .args(["--net", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-c"])
        .arg(format!("ip link set lo up && {words}"))
        .current_dir(directory.join(""))
        .env("PATH", path)
        .stdin(Stdio::null());
    for (name, _) in
        std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("COPYCAT_"))
    {
        command.env_remove(name);
    }
    command
}

/// Runs blocks that share a shell. Returns the faults found.
fn run(page: &Path, blocks: &[Block]) -> Vec<String> {
    let directory = Directory::new();
    fs::write(directory.join("blocks.bash"), script(blocks)).unwrap();
    let log = directory.join("output");
    let output = File::create(&log).unwrap();
    let mut command = shell(&directory, "exec bash blocks.bash");
    let mut child = command.stdout(output.try_clone().unwrap()).stderr(output).spawn().unwrap();
    let begun = Instant::now();
    let mut faults = Vec::new();
    while child.try_wait().unwrap().is_none() {
        if begun.elapsed() > PATIENCE {
            faults.push(format!("the shell did not end within {PATIENCE:?}"));
            child.kill().unwrap();
            child.wait().unwrap();
            break;
        }
        thread::sleep(Duration::from_millis(50));
    }
    let output = String::from_utf8_lossy(&fs::read(&log).unwrap()).into_owned();
    faults.extend(self::faults(blocks, &output));
    if !faults.is_empty() {
        println!("--- {} from line {}:\n{output}", page.display(), blocks[0].line);
    }
    println!(
        "{} from line {}: {} blocks, {:?}",
        page.display(),
        blocks[0].line,
        blocks.len(),
        begun.elapsed()
    );
    faults.iter().map(|fault| format!("{}, {fault}", page.display())).collect()
}

/// Returns the reason why no block can run here, if there is one.
fn missing() -> Option<&'static str> {
    let works =
        |command: &mut Command| command.output().is_ok_and(|output| output.status.success());
    if !works(Command::new("curl").arg("--version")) {
        return Some("no curl");
    }
    let directory = Directory::new();
    (!works(&mut shell(&directory, "true")))
        .then_some("networks of their own need root, unshare, ip and bash")
}

#[test]
fn shell_blocks_of_the_manual_work_as_shown() {
    let pages: Vec<PathBuf> =
        [root().join("README.md")].into_iter().chain(pages(&root().join("docs"))).collect();
    let read = |page: &PathBuf| fs::read_to_string(page).unwrap();
    let all: Vec<(PathBuf, Vec<Block>)> = pages
        .into_iter()
        .flat_map(|page| {
            let blocks = blocks(&read(&page)).unwrap_or_else(|e| panic!("{}: {e}", page.display()));
            shells(blocks).into_iter().map(move |shell| (page.clone(), shell)).collect::<Vec<_>>()
        })
        .collect();
    for page in ["README.md", "operations.md", "backup.md"] {
        assert!(all.iter().any(|(at, _)| at.ends_with(page)), "{page} has blocks that are run");
    }
    // More than a dozen clusters start at once.
    let _turn = alone();
    if let Some(why) = missing() {
        copycat_testkit::skip(why);
        return;
    }
    // Run in parallel, because the shells mostly wait.
    let faults: Vec<String> = thread::scope(|scope| {
        let running: Vec<_> =
            all.iter().map(|(page, blocks)| scope.spawn(|| run(page, blocks))).collect();
        running.into_iter().flat_map(|one| one.join().unwrap()).collect()
    });
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

/// Returns the program's source, with each string on one line.
fn source(directory: &Path) -> String {
    let mut text = String::new();
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            text += &source(&path);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            for line in fs::read_to_string(path).unwrap().lines() {
                match line.strip_suffix('\\') {
                    Some(part) => text += part.trim_start(),
                    None => text += &format!("{}\n", line.trim_start()),
                }
            }
        }
    }
    text
}

#[test]
fn tour_works_with_certificates_and_a_token() {
    let _turn = beside();
    if let Some(why) = missing() {
        copycat_testkit::skip(why);
        return;
    }
    let page = root().join("docs/tour.md");
    let text = fs::read_to_string(&page).unwrap().replace("http://127", "https://127");
    let mut tour = shells(blocks(&text).unwrap()).remove(0);
    let start = [
        "copycat cert init certs --host 127.0.0.1,localhost;",
        "COPYCAT_TOKEN=ct_$(openssl rand -hex 24); echo $COPYCAT_TOKEN >token;",
        "for i in 0 1 2; do copycat server --id $((i + 1)) --data s$i --tls certs",
        "--admin-token-file token",
        "--http 127.0.0.1:870$i --peer 127.0.0.1:970$i",
        "--bootstrap 1=127.0.0.1:9700,2=127.0.0.1:9701,3=127.0.0.1:9702 & done;",
        "export COPYCAT_TOKEN COPYCAT_CA=certs/ca.crt;",
        r#"curl() { command curl --cacert certs/ca.crt --oauth2-bearer $COPYCAT_TOKEN "$@"; };"#,
        "for i in 0 1 2; do until curl -sf https://localhost:870$i/readyz; do sleep 1; done; done",
    ];
    tour[0].after = Some(start.join(" "));
    let faults = run(&page, &tour);
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

/// Operators search the table for the message that they see.
#[test]
fn messages_in_the_manual_are_those_of_the_program() {
    let page = fs::read_to_string(root().join("docs/troubleshooting.md")).unwrap();
    let (_, section) = page.split_once("\n## Messages\n").expect("the section");
    let (section, _) = section.split_once("\n## ").unwrap();
    let program = source(&root().join("src")) + &source(&root().join("storage/src"));
    let rows = section.lines().filter(|line| line.starts_with("| `"));
    let messages: Vec<&str> = rows
        .flat_map(|row| row.split(" | ").next().unwrap().split('`').skip(1).step_by(2))
        .collect();
    assert!(messages.len() > 30, "{messages:?}");
    for message in messages {
        for part in message.split('…').flat_map(|part| part.split("DIR")) {
            let part = part.trim_matches([' ', ',', ':', ';', '(', ')']);
            assert!(program.contains(part), "the program never says {part:?}: {message}");
        }
    }
}

/// Every option of `copycat server` can come from the environment, as the manual says.
#[test]
fn each_option_of_a_server_has_a_variable() {
    let help = copycat(&["server", "--help"]).out;
    let options: Vec<&str> = help.split("\n      --").skip(1).collect();
    assert!(options.len() > 25, "{help}");
    // These start no server, so a variable would keep every start from doing so.
    let is_action = |it: &&str| it.starts_with("print-config") || it.starts_with("new-cluster");
    for option in options.into_iter().filter(|option| !is_action(option)) {
        let name = option.split(|c: char| c.is_whitespace() || c == '[').next().unwrap();
        let variable = format!("[env: COPYCAT_{}=", name.to_uppercase().replace('-', "_"));
        assert!(option.contains(&variable), "--{name}: {option}");
    }
}

#[test]
fn wrong_claims_of_a_shell_block_are_found() {
    let page = "\
```sh
echo yes   # → yes
echo one two three   # → one … three   (and what is between)
false
for i in 1 2; do echo $i; done   # → 2
echo \\
  a b   # → b a
echo x   # → y
```
<!-- not run: it is an example -->
```sh
rm -rf /
```
<!-- run after: false -->
```sh
true || false
```
<!-- run anew -->
```console
echo new
```
```rust
not_a_shell();
```
";
    let shells = shells(blocks(page).unwrap());
    assert_eq!(shells.iter().map(Vec::len).collect::<Vec<_>>(), [2, 1]);
    let output = Command::new("bash").arg("-c").arg(script(&shells[0])).output().unwrap();
    let found = faults(&shells[0], &String::from_utf8_lossy(&output.stdout));
    let lines: Vec<_> = found.iter().map(|fault| fault.split(':').next().unwrap()).collect();
    assert_eq!(lines, ["line 4", "line 7", "line 8"], "{found:#?}");
    assert_eq!(faults(&shells[1], "").len(), 1, "it was not reached");
    assert!(blocks("<!-- sometimes -->\n```sh\ntrue\n```\n").is_err());
    assert!(blocks("<!-- not run: -->\n```sh\ntrue\n```\n").is_err(), "without a reason");
}

/// Returns the lines of a page that are outside its code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    page.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// Returns whether a heading of the page gets this anchor from GitHub and mdBook.
fn has_anchor(page: &str, anchor: &str) -> bool {
    prose(page).filter(|line| line.starts_with('#')).any(|heading| {
        let mut name = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        name.retain(|c| c.is_alphanumeric() || matches!(c, '-' | '_'));
        name == anchor
    })
}

/// Returns the targets of a page's links and images, except those on other sites.
fn links(page: &str) -> impl Iterator<Item = &str> {
    prose(page)
        .flat_map(|line| line.split("](").skip(1))
        .filter_map(|rest| Some(rest.split_once(')')?.0))
        .filter(|target| !target.contains("://"))
}

fn broken_links(page: &Path) -> Vec<String> {
    let resolves = |link: &str| {
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let to = if file.is_empty() { page.into() } else { page.with_file_name(file) };
        to.exists() && (anchor.is_empty() || has_anchor(&fs::read_to_string(to).unwrap(), anchor))
    };
    let text = fs::read_to_string(page).unwrap();
    links(&text).filter(|link| !resolves(link)).map(String::from).collect()
}

#[test]
fn every_page_is_listed_and_its_links_resolve() {
    let summary = root().join("docs/SUMMARY.md");
    assert_eq!(broken_links(&summary), [""; 0], "docs/SUMMARY.md");
    let text = fs::read_to_string(&summary).unwrap();
    let listed: Vec<PathBuf> = links(&text).map(|link| summary.with_file_name(link)).collect();
    for page in pages(&root().join("docs")) {
        assert!(page == summary || listed.contains(&page), "{} is not listed", page.display());
    }
    let mut broken: Vec<_> = listed.iter().map(|page| (page, broken_links(page))).collect();
    broken.retain(|(_, links)| !links.is_empty());
    assert!(broken.is_empty(), "broken links: {broken:#?}");
}

#[test]
fn broken_links_and_anchors_are_found() {
    let directory = Directory::new();
    let page = "\
# Own
[a](#own) [b](other.md#the-if_match-header) [c](https://example.com/#x) [d](other.md)
![e](gone.png) [f](other.md#own) [g](#comment)
```sh
# comment
echo '[h](code.md)'
```
";
    fs::write(directory.join("page.md"), page).unwrap();
    fs::write(directory.join("other.md"), "## The `If_Match` header\n").unwrap();
    assert_eq!(broken_links(&directory.join("page.md")), ["gone.png", "other.md#own", "#comment"]);
}
