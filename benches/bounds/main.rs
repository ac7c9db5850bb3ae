//! Checks the bounds of the lock table: the CPU time of the most expensive entries of each action,
//! and the memory of each kind of state.
//!
//! `cargo xtask bounds` runs it. See docs/internals/benchmarks.md.
#![allow(clippy::unwrap_used, reason = "a bench may panic")]

mod admin;
mod entries;
mod expiry;
mod freezes;
mod locks;
mod memory;
mod pools;
mod states;
mod trust_rules;
mod values;
mod world;

use std::process::{Command, ExitCode};

use entries::{CASES, Case};
use memory::SHAPES;

/// The server's allocator. Its size classes decide how much memory a record takes.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Without arguments, runs all but the large cases. A text selects the cases whose names contain
/// it, and `_` selects all. `--list-cases` and `--count NAME` are for callgrind.
fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().filter(|arg| arg != "--bench").collect();
    let case = |name| CASES.iter().find(|case| case.name == name);
    let mut has_passed = true;
    match args.iter().map(String::as_str).collect::<Vec<_>>()[1..] {
        ["--list-cases", ref filter @ ..] => {
            for case in selected(filter.first().copied()) {
                println!("{}", case.name);
            }
        }
        ["--count", name] => case(name).unwrap().count(),
        ["--run", name] => {
            let shape = || SHAPES.iter().find(|shape| shape.name == name).unwrap();
            has_passed = case(name).map_or_else(|| shape().measure(), Case::time);
        }
        [] => has_passed = run_all(None),
        [filter] if !selects_any(filter) => {
            eprintln!("error: the name of no case contains {filter:?}");
            eprintln!("hint: `cargo xtask bounds _` runs all cases");
            return ExitCode::from(2);
        }
        [filter] => has_passed = run_all(Some(filter)),
        _ => panic!("expected at most one argument: a part of a case's name"),
    }
    ExitCode::from(u8::from(!has_passed))
}

fn selected(filter: Option<&str>) -> impl Iterator<Item = &'static Case> {
    let cases = CASES.iter();
    cases.filter(move |case| filter.map_or(!case.is_large(), |text| case.name.contains(text)))
}

fn selects_any(filter: &str) -> bool {
    let cases = CASES.iter().map(|case| case.name);
    let shapes = SHAPES.iter().map(|shape| shape.name);
    cases.chain(shapes).any(|name| name.contains(filter))
}

/// Runs each selected case in a new process, so that none uses memory that another has freed.
fn run_all(filter: Option<&str>) -> bool {
    let mut has_passed = true;
    let mut run = |name| {
        let mut child = Command::new(std::env::current_exe().unwrap());
        has_passed &= child.args(["--run", name]).status().unwrap().success();
    };
    println!("{:<36}   CPU MS  RESPONSES  LOCK EVENTS", "ENTRY");
    for case in selected(filter) {
        run(case.name);
    }
    println!("\n{:<36}    BYTES      BOUND", "STATE");
    for shape in SHAPES {
        if shape.name.contains(filter.unwrap_or_default()) {
            run(shape.name);
        }
    }
    has_passed
}
