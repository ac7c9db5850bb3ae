//! Load before a measurement: it fills caches and files, and lets Java compile the server's code.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde::Serialize;

use crate::load::closed_loop;
use crate::systems::{Kind, System};

const CLIENTS: usize = 64;
/// The warm-up time for each kind of client.
const FOR: Duration = Duration::from_secs(1);
/// Java's throughput is compared between slices of this length.
const SLICE: Duration = Duration::from_secs(2);
const SLICES_COMPARED: usize = 3;
/// The slices count as equal if they differ by less than this fraction of the largest.
const DIFFERENCE_MAX: f64 = 0.05;
const JAVA_MAX: Duration = Duration::from_mins(1);

/// The result of warming up a Java server.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct WarmUp {
    pub(crate) system: Kind,
    pub(crate) seconds: f64,
    /// True if the throughput became stable. Otherwise the results may be too low.
    pub(crate) is_flat: bool,
}

/// Warms up the servers with the clients of each row. Returns `None` if they are not Java.
pub(crate) async fn warm_up<S: System>(system: &mut S, rows: &[Kind]) -> Result<Option<WarmUp>> {
    let start = Instant::now();
    let mut slices = Vec::new();
    for &row in rows {
        if !row.is_java() {
            slice(system, row, FOR).await?;
            continue;
        }
        while !is_flat(&slices) && start.elapsed() < JAVA_MAX {
            slices.push(slice(system, row, SLICE).await?);
        }
        let warm_up = WarmUp {
            system: row,
            seconds: start.elapsed().as_secs_f64(),
            is_flat: is_flat(&slices),
        };
        let flat = if warm_up.is_flat {
            "stable"
        } else {
            "NOT STABLE"
        };
        let (name, seconds) = (row.name(), warm_up.seconds);
        eprintln!("{name}: {flat} after {seconds:.0} s of load");
        return Ok(Some(warm_up));
    }
    Ok(None)
}

/// Returns the cycles per second.
async fn slice<S: System>(system: &mut S, row: Kind, duration: Duration) -> Result<f64> {
    let clients = system.clients(row, CLIENTS).await?;
    let (done, (), ()) = closed_loop(clients, duration, || Ok(())).await?;
    let failures = &done.failures;
    ensure!(done.cycles > 0, "no cycle completed: {failures:?}");
    Ok(done.cycles_per_second())
}

/// Returns `true` if the last slices differ by less than 5 %.
fn is_flat(slices: &[f64]) -> bool {
    let Some(last) = slices.last_chunk::<SLICES_COMPARED>() else {
        return false;
    };
    let max = last.iter().copied().fold(f64::MIN, f64::max);
    let min = last.iter().copied().fold(f64::MAX, f64::min);
    max - min < max * DIFFERENCE_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_equal_slices_are_flat() {
        assert!(!is_flat(&[]));
        assert!(!is_flat(&[100.0, 100.0]));
        assert!(is_flat(&[100.0, 100.0, 96.0]));
        assert!(!is_flat(&[100.0, 100.0, 95.0]));
        assert!(!is_flat(&[100.0, 104.0, 108.0]), "a steady rise");
        assert!(is_flat(&[10.0, 50.0, 100.0, 101.0, 102.0]));
        assert!(!is_flat(&[100.0, 100.0, 100.0, 50.0]));
    }
}
