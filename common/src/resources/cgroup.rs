//! Reads the memory of the machine and the limits of control groups, in versions 1 and 2, from the files of Linux. Other
//! systems have none of these files, and so no limit.

use std::path::{Path, PathBuf};

/// The lowest memory limit of the control groups of this process.
pub(super) fn memory_limit_bytes() -> Option<usize> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    lowest_limit(&groups, Path::new("/sys/fs/cgroup"))
}

pub(super) fn machine_memory_bytes() -> Option<usize> {
    let figures = std::fs::read_to_string("/proc/meminfo").ok()?;
    let total = figures.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kibibytes: usize = total.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kibibytes.checked_mul(1024)
}

/// `groups` has a line `ID:CONTROLLERS:PATH` for each hierarchy, and `root` is where they are mounted.
pub(super) fn lowest_limit(groups: &str, root: &Path) -> Option<usize> {
    let files = groups.lines().flat_map(|line| limit_files(line, root));
    files.filter_map(|file| limit_in(&file)).min()
}

/// A group without a limit has the word `max`, or in version 1 a huge number.
fn limit_in(file: &Path) -> Option<usize> {
    let text = std::fs::read_to_string(file).ok()?;
    let inherited = text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    inherited.unwrap_or(&text).trim().parse().ok()
}

/// The files that can limit a group. The limits of its ancestors apply, too. A container often sees only its own group,
/// mounted as the root, while the path still names it as the host does.
fn limit_files(line: &str, root: &Path) -> Vec<PathBuf> {
    let mut fields = line.splitn(3, ':').skip(1);
    let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else { return Vec::new() };

    let (mount, names) = if controllers.is_empty() {
        // Beyond `memory.high` the kernel slows the process down until it hardly runs.
        (root.to_owned(), &["memory.max", "memory.high"][..])
    } else if controllers.split(',').any(|controller| controller == "memory") {
        // The statistics have the limit of ancestors that a container cannot see, such as that of its task on ECS.
        (root.join("memory"), &["memory.limit_in_bytes", "memory.stat"][..])
    } else {
        return Vec::new();
    };

    let mut files = Vec::new();
    for group in Path::new(path.trim_start_matches('/')).ancestors() {
        files.extend(names.iter().map(|name| mount.join(group).join(name)));
    }
    files
}
