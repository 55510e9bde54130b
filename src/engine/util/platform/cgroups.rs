//! Reads the limits that Linux sets for the control groups of a process.

use std::fs;
use std::path::Path;

/// The lowest memory limit in bytes of the `groups` of a process and their parents. `groups` is the
/// text of `/proc/PID/cgroup`, and `mount` the folder of the control groups.
pub(super) fn memory_limit(mount: &Path, groups: &str) -> Option<u64> {
    let limit_of = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let (root, files): (_, &[&str]) = match controllers {
            "" => (mount.to_owned(), &["memory.max", "memory.high"]),
            "memory" => (mount.join("memory"), &["memory.limit_in_bytes"]),
            _ => return None,
        };
        // A container can see its own group as the root, so some of these folders may be missing.
        let folders = Path::new(group).ancestors().map(|folder| root.join(folder));
        let paths = folders.flat_map(|folder| files.iter().map(move |file| folder.join(file)));
        // Without a limit, the file contains `max`.
        paths.filter_map(|path| fs::read_to_string(path).ok()?.trim().parse::<u64>().ok()).min()
    };
    groups.lines().filter_map(limit_of).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let mount = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = mount.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        memory_limit(mount.path(), groups)
    }

    #[test]
    fn the_lowest_limit_of_a_group_and_its_parents_counts() {
        assert_eq!(limit("0::/\n", &[("memory.max", "max\n")]), None);
        assert_eq!(
            limit("0::/\n", &[("memory.max", "900\n"), ("memory.high", "800\n")]),
            Some(800)
        );
        let nested =
            [("pod/memory.max", "700"), ("pod/a/memory.max", "max"), ("pod/b/memory.max", "1")];
        assert_eq!(limit("0::/pod/a\n", &nested), Some(700));
        let first_version = [("memory/memory.limit_in_bytes", "600\n")];
        assert_eq!(limit("5:cpu:/x\n4:memory:/docker/abc\n0::/\n", &first_version), Some(600));
    }
}
