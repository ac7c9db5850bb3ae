//! Benchmarks of the code that runs for every log entry. Criterion measures the time of each case,
//! and callgrind counts its instructions, which do not depend on the load of the machine.
//!
//! `cargo bench -p evermind-hot-paths` measures time. `cargo xtask counts` counts
//! instructions and compares them with benches/counts.toml. See docs/internals/benchmarks.md.
#![allow(clippy::unwrap_used, reason = "a bench may panic")]

mod log;
mod meter;
mod peer;
mod table;

use criterion::{Criterion, Throughput};

use meter::{Case, Meter};

/// The number of operations in one measured call: a typical batch of a busy node.
const BATCH: u64 = 64;
/// Warm-up rounds before the counted one, so that buffers have reached their size.
const WARM_ROUNDS: u32 = 3;

fn cases() -> Vec<Case> {
    [table::CASES, log::CASES, peer::CASES].concat()
}

/// `--list-cases` prints the names, `--count NAME` runs one case for callgrind; other arguments go
/// to criterion.
fn main() {
    let args: Vec<String> = std::env::args().collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[1..] {
        ["--list-cases"] => {
            for case in cases() {
                println!("{}", case.name);
            }
        }
        ["--count", name] => count(name),
        _ => time(),
    }
}

fn count(name: &str) {
    let cases = cases();
    let Some(case) = cases.iter().find(|case| case.name == name) else {
        eprintln!("error: no case {name}\nhint: --list-cases prints what there is");
        std::process::exit(2);
    };
    let mut round = (case.prepare)();
    for _ in 0..WARM_ROUNDS {
        round(&mut Meter::Off);
    }
    round(&mut Meter::Instructions);
}

fn time() {
    let mut criterion = Criterion::default().configure_from_args();
    for case in cases() {
        let (group, name) = case.name.split_once('/').unwrap();
        let mut group = criterion.benchmark_group(group);
        group.throughput(Throughput::Elements(BATCH));
        let mut round = None;
        group.bench_function(name, |bencher| {
            // Prepared only if the filter selects this case.
            let round = round.get_or_insert_with(case.prepare);
            bencher.iter_custom(|rounds| {
                let mut meter = Meter::time();
                for _ in 0..rounds {
                    round(&mut meter);
                }
                meter.elapsed()
            });
        });
        group.finish();
    }
    criterion.final_summary();
}
