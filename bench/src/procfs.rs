//! CPU time and memory of processes as the kernel reports them in `/proc`.

use std::fs;
use std::ops::Sub;
use std::time::Duration;

use crate::Error;

/// CPU time used by processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Cpu {
    pub(crate) user: Duration,
    pub(crate) system: Duration,
}

impl Sub for Cpu {
    type Output = Cpu;

    fn sub(self, earlier: Cpu) -> Cpu {
        Cpu { user: self.user.saturating_sub(earlier.user), system: self.system.saturating_sub(earlier.system) }
    }
}

/// The resources used by processes so far, with all their threads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Usage {
    pub(crate) cpu: Cpu,
    pub(crate) rss_bytes: u64,
}

/// The resources used by the server and by the load generator at one moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sample {
    /// `None` if the processes of the server are unknown.
    pub(crate) server: Option<Usage>,
    pub(crate) client: Usage,
}

impl Sample {
    /// Measures the processes of the server and this one.
    pub(crate) fn take(server_pids: &[u32]) -> Result<Sample, Error> {
        let server = if server_pids.is_empty() { None } else { Some(usage(server_pids)?) };
        Ok(Sample { server, client: usage_of("self")? })
    }
}

fn usage(pids: &[u32]) -> Result<Usage, Error> {
    let mut sum = Usage::default();
    for pid in pids {
        let one = usage_of(&pid.to_string())?;
        sum.cpu.user += one.cpu.user;
        sum.cpu.system += one.cpu.system;
        sum.rss_bytes += one.rss_bytes;
    }
    Ok(sum)
}

fn usage_of(pid: &str) -> Result<Usage, Error> {
    let cpu = parse_stat(&read(pid, "stat")?, rustix::param::clock_ticks_per_second());
    let rss_bytes = parse_kib(&read(pid, "status")?, "VmRSS:");
    match (cpu, rss_bytes) {
        (Some(cpu), Some(rss_bytes)) => Ok(Usage { cpu, rss_bytes }),
        _ => Err(Error::ProcessFormat(pid.to_owned())),
    }
}

fn read(pid: &str, file: &str) -> Result<String, Error> {
    let path = format!("/proc/{pid}/{file}");
    fs::read_to_string(&path).map_err(|source| Error::Process { path, source })
}

/// Parses fields 14 and 15 of `/proc/<pid>/stat`. Field 2 is the name in parentheses, which may contain anything.
fn parse_stat(stat: &str, ticks_per_second: u64) -> Option<Cpu> {
    let (_, after_name) = stat.rsplit_once(')')?;
    let mut fields = after_name.split_ascii_whitespace().skip(11);
    let mut ticks = || fields.next()?.parse::<u64>().ok();
    let duration = |ticks: u64| Duration::from_nanos(ticks * (1_000_000_000 / ticks_per_second));
    Some(Cpu { user: duration(ticks()?), system: duration(ticks()?) })
}

/// Parses a line of `/proc/<pid>/status` whose unit is 1024 bytes.
fn parse_kib(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    Some(line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()? * 1024)
}

#[cfg(test)]
mod tests;
