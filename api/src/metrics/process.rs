//! Process metrics, read from `/proc`. Only available on Linux.

use std::fs;

use super::page::Page;
use super::table::{CPU, MEMORY, OPEN_FILES, OPEN_FILES_MAX};

/// The unit of the times in `/proc`: `USER_HZ`, 100 a second on every architecture (proc(5)).
const TICKS_PER_SECOND: f64 = 100.0;

pub(crate) fn write(page: &mut Page) {
    if let Some(ticks) = stat().and_then(|stat| ticks(&stat)) {
        page.number(CPU, &[], ticks / TICKS_PER_SECOND);
    }
    if let Some(kib) = value("/proc/self/status", "VmRSS:") {
        page.count(MEMORY, &[], kib * 1024);
    }
    if let Ok(files) = fs::read_dir("/proc/self/fd") {
        page.count(OPEN_FILES, &[], files.count() as u64);
    }
    if let Some(most) = value("/proc/self/limits", "Max open files") {
        page.count(OPEN_FILES_MAX, &[], most);
    }
}

fn stat() -> Option<String> {
    fs::read_to_string("/proc/self/stat").ok()
}

/// Returns user plus system CPU time (fields 14 and 15). The command name (field 2) may contain
/// spaces.
fn ticks(stat: &str) -> Option<f64> {
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    let mut next = || fields.next()?.parse::<f64>().ok();
    Some(next()? + next()?)
}

/// Returns the number on the line of `file` that starts with `name`.
fn value(file: &str, name: &str) -> Option<u64> {
    let text = fs::read_to_string(file).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cpu_time_is_found_after_any_command_name() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194304 100 0 0 0 250 50 0 0 20 0 1 0 100 1000 10";
        assert_eq!(ticks(stat), Some(300.0));
    }
}
