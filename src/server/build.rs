//! Tells a build its optimisation level, and a release build its commit, as `COPYCAT_COMMIT`. Other
//! builds do without that, so that a change of the command line does not rebuild the library.

use std::env::var;
use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=COPYCAT_COMMIT");
    println!("cargo::rustc-env=COPYCAT_OPT_LEVEL={}", var("OPT_LEVEL").unwrap_or_default());
    // `PROFILE` names the profile at the root of the inheritance. Only the path tells `quick`.
    let is_release = var("PROFILE").is_ok_and(|profile| profile == "release")
        && !var("OUT_DIR").is_ok_and(|path| path.contains("/quick/build/"));
    // Without `.git`, git might find the repository of a program that has copied this crate.
    if !is_release || var("COPYCAT_COMMIT").is_ok() || !Path::new("../../.git").exists() {
        return;
    }
    // Not the files of git: a commit that changes no source is not worth a build.
    for source in ["src", "http/src", "storage/src", "web-ui", "Cargo.toml", "Cargo.lock"] {
        println!("cargo::rerun-if-changed=../../{source}");
    }
    let describe = ["describe", "--always", "--dirty", "--exclude=*"];
    if let Ok(found) = Command::new("git").args(describe).output()
        && found.status.success()
    {
        let commit = String::from_utf8_lossy(&found.stdout);
        println!("cargo::rustc-env=COPYCAT_COMMIT={}", commit.trim());
    }
}
