//! The memory limit of the process's control group: that of a container, or `MemoryMax=` of a service. Versions 1 and 2.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// The lowest limit of the group and those above it, in bytes. Where there is none, version 1 gives a huge number.
pub fn memory_limit() -> Option<u64> {
    // They stay open: a process that has run out of descriptors must not conclude that it has no limit.
    static FILES: OnceLock<Vec<File>> = OnceLock::new();
    let files = FILES.get_or_init(|| {
        let paths = limit_files(&read("/proc/self/cgroup"), &read("/proc/self/mountinfo"));
        paths.iter().filter_map(|path| File::open(path).ok()).collect()
    });
    let limit_of = |file: &File| {
        let mut text = [0; 4096];
        let len = file.read_at(&mut text, 0).ok()?;
        limit_in(str::from_utf8(&text[..len]).ok()?)
    };
    files.iter().filter_map(limit_of).min()
}

fn read(path: &str) -> String {
    String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
}

/// `text`: `memory.max` of version 2, or `memory.stat` of version 1.
fn limit_in(text: &str) -> Option<u64> {
    let of_v1 = text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    of_v1.unwrap_or(text).trim().parse().ok()
}

/// The files that may hold a limit. `groups` and `mounts`: the process's `cgroup` and `mountinfo`, see proc(5).
fn limit_files(groups: &str, mounts: &str) -> Vec<PathBuf> {
    let group_of = |controller: &str| {
        let mut lines = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
        lines
            .find(|(names, _)| names.split(',').any(|name| name == controller))
            .map(|(_, path)| Path::new(path))
    };
    let files_of = |mount: &str| {
        let (place, kind) = mount.split_once(" - ")?;
        // Names of systemd's groups have backslashes, which stand escaped here.
        let mut paths =
            place.split(' ').skip(3).map(|path| path.replace("\\040", " ").replace("\\134", "\\"));
        // A container sees only its part of the tree, from `root` on.
        let (root, point) = (paths.next()?, PathBuf::from(paths.next()?));
        let below = |controller| group_of(controller)?.strip_prefix(&root).ok();
        match kind.split(' ').collect::<Vec<_>>()[..] {
            ["cgroup2", ..] => {
                Some(below("")?.ancestors().map(|group| point.join(group).join("memory.max")).collect())
            }
            ["cgroup", _, options] if options.split(',').any(|option| option == "memory") => {
                Some(vec![point.join(below("memory")?).join("memory.stat")])
            }
            _ => None,
        }
    };
    mounts.lines().filter_map(files_of).flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_2_has_a_file_at_each_level() {
        let mounts = "1 0 0:1 / / rw - ext4 /dev/a rw\n2 1 0:2 / /cg rw shared:9 - cgroup2 cgroup2 rw\n";
        assert_eq!(limit_files("0::/\n", mounts), [Path::new("/cg/memory.max")]);
        assert_eq!(limit_files("0::/a:b\n", mounts), ["/cg/a:b/memory.max", "/cg/memory.max"].map(Path::new));
        assert_eq!(["max\n", "4096\n", ""].map(limit_in), [None, Some(4096), None]);
    }

    #[test]
    fn version_1_is_mounted_from_the_group_of_the_container_on() {
        let mounts = "1 0 0:1 /x /cg/cpu ro - cgroup cgroup rw,cpu\n2 0 0:2 /a\\134x2db /cg/memory ro - cgroup cgroup rw,memory\n";
        assert_eq!(
            limit_files("2:cpu:/x\n1:memory:/a\\x2db\n", mounts),
            [Path::new("/cg/memory/memory.stat")]
        );
        assert!(limit_files("1:memory:/other\n", mounts).is_empty());
        assert_eq!(limit_in("cache 1\nhierarchical_memory_limit 4096\n"), Some(4096));
    }
}
