//! The memory limits of a process's control groups, in versions 1 and 2.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// The files with the limits of a process's groups and their ancestors, each with its last value.
#[derive(Debug)]
pub(super) struct Cgroups(Vec<(PathBuf, AtomicU64)>);

fn has_memory(list: &str) -> bool {
    list.split(',').any(|name| name == "memory")
}

/// Returns the files that one mount has for one group.
fn files(group: &str, mount: &str) -> Option<Vec<PathBuf>> {
    let (controllers, group) = group.split_once(':')?.1.split_once(':')?;
    let (location, system) = mount.split_once(" - ")?;
    let names: &[&str] = match system.split(' ').collect::<Vec<_>>()[..] {
        // Above `memory.high`, the kernel throttles a process almost to a halt.
        ["cgroup2", ..] if controllers.is_empty() => &["memory.max", "memory.high"],
        ["cgroup", _, options] if has_memory(options) && has_memory(controllers) => {
            // The statistics have the limits of the ancestors that a container cannot see.
            &["memory.limit_in_bytes", "memory.stat"]
        }
        _ => return None,
    };
    let unescaped = |path: &str| PathBuf::from(path.replace(r"\040", " ").replace(r"\134", r"\"));
    let mut paths = location.split(' ').skip(3).map(unescaped);
    // A container may have only its own part of the hierarchy mounted.
    let root = paths.next()?;
    let point = paths.next()?;
    let groups = Path::new(group).strip_prefix(root).ok()?.ancestors().map(|it| point.join(it));
    Some(groups.flat_map(|group| names.iter().map(move |name| group.join(name))).collect())
}

impl Cgroups {
    /// Finds the files from the texts of `/proc/self/cgroup` and `/proc/self/mountinfo`.
    pub(super) fn find(groups: &str, mounts: &str) -> Self {
        let all =
            groups.lines().flat_map(|group| mounts.lines().filter_map(|mount| files(group, mount)));
        Self(all.flatten().map(|file| (file, AtomicU64::new(u64::MAX))).collect())
    }

    /// Returns the lowest limit in bytes. A file that cannot be read keeps its last value, so that
    /// a lack of descriptors lifts no limit.
    pub(super) fn limit(&self) -> Option<u64> {
        let limits = self.0.iter().map(|(file, last)| {
            if let Ok(text) = std::fs::read_to_string(file) {
                let inherited =
                    text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
                last.store(
                    inherited.unwrap_or(&text).trim().parse().unwrap_or(u64::MAX),
                    Ordering::Relaxed,
                );
            }
            last.load(Ordering::Relaxed)
        });
        limits.min().filter(|&bytes| bytes < u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_of_a_hidden_ancestor_counts_in_version_1() {
        let root = std::env::temp_dir().join(format!("copycat-v1-{}", std::process::id()));
        std::fs::create_dir_all(&root).unwrap();
        std::fs::write(root.join("memory.limit_in_bytes"), "9223372036854771712\n").unwrap();
        std::fs::write(root.join("memory.stat"), "rss 5\nhierarchical_memory_limit 4096\n")
            .unwrap();
        let mount = format!("1 1 0:1 /pod/app {} rw - cgroup cgroup rw,memory", root.display());
        assert_eq!(Cgroups::find("4:memory:/pod/app", &mount).limit(), Some(4096));
        std::fs::remove_dir_all(root).unwrap();
    }
    use std::fs;

    #[test]
    fn version_1_uses_the_memory_controller_below_the_mounted_root() {
        let mounts = "1 0 0:1 /docker/a /cg/cpu rw - cgroup cgroup rw,cpu\n\
                      2 0 0:2 /docker/b /cg/other rw - cgroup cgroup rw,memory\n\
                      3 0 0:2 /docker/a /cg/m\\040m rw shared:4 - cgroup cgroup rw,memory";
        let Cgroups(found) = Cgroups::find("2:cpu:/docker/a/x\n1:memory:/docker/a/y\n0::/", mounts);
        let found: Vec<_> = found.into_iter().map(|(file, _)| file).collect();
        let files =
            |group| ["memory.limit_in_bytes", "memory.stat"].map(|it| Path::new(group).join(it));
        assert_eq!(found, ["/cg/m m/y", "/cg/m m"].map(files).concat());
    }

    #[test]
    fn version_2_follows_the_lowest_limit_of_all_ancestors() {
        let root = std::env::temp_dir().join(format!("copycat-cgroup-{}", std::process::id()));
        fs::create_dir_all(root.join("a/b")).expect("a directory");
        let mount = format!("1 0 0:1 / {} rw - cgroup2 cgroup2 rw", root.display());
        let cgroups = Cgroups::find("0::/a/b\n", &mount);
        for (file, text, limit) in [
            ("a/b/memory.max", "max\n", None),
            ("a/b/memory.max", "900\n", Some(900)),
            ("a/memory.max", "800\n", Some(800)),
            ("memory.high", "700\n", Some(700)),
            ("memory.high", "max\n", Some(800)),
        ] {
            fs::write(root.join(file), text).expect("a file");
            assert_eq!(cgroups.limit(), limit, "{file}: {text}");
        }
        fs::remove_dir_all(root).expect("a removal");
        assert_eq!(cgroups.limit(), Some(800));
    }
}
