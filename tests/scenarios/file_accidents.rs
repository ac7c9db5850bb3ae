//! A matrix of accidents that hit a file of the data directory and its disk at once, after
//! "Redundancy Does Not Imply Fault Tolerance" (Ganesan et al., FAST '17). A single node stands for a
//! cluster whose nodes all suffer alike, so replication cannot help.
//!
//! In each cell the node must serve every acknowledged lock, or refuse with a hint. The test follows
//! the hints as an operator would, and they must lead to every lock, unless no copy is left.
//!
//! `just accidents` runs every combination of file, damage and disk, and rotates the moment, which
//! covers every pair of values. With `EVERMIND_FULL_SIZE=1` it runs every moment, and with
//! `EVERMIND_ACCIDENT=TEXT` the cells whose names contain the text. It needs root, to mount disks.

mod cell;
mod machine;
mod template;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::{env, thread};

use evermind_harness::data_files::PATTERNS;

use self::cell::{Cell, Damage, Disk, Moment, Target};
use self::template::Template;

/// The cells mostly wait, for a start or for the node's check of its files.
const CELLS_AT_ONCE: usize = 5;

fn cells() -> Vec<Cell> {
    let filter = env::var("EVERMIND_ACCIDENT").ok();
    let is_whole = filter.is_some() || env::var_os("EVERMIND_FULL_SIZE").is_some();
    let targets = PATTERNS.into_iter().map(Target::Newest);
    let targets = targets.chain([Target::OldestSegment, Target::DataDir]);
    let mut cells = Vec::new();
    let mut number = 0;
    for (t, target) in targets.enumerate() {
        for (d, damage) in Damage::ALL.into_iter().enumerate() {
            for (k, disk) in Disk::ALL.into_iter().enumerate() {
                for (m, moment) in Moment::ALL.into_iter().enumerate() {
                    number += 1;
                    if is_whole || m == (t + d + k) % Moment::ALL.len() {
                        cells.push(Cell {
                            number,
                            target,
                            damage,
                            disk,
                            moment,
                        });
                    }
                }
            }
        }
    }
    cells.retain(|cell| {
        cell.to_string()
            .contains(filter.as_deref().unwrap_or_default())
    });
    cells
}

#[test]
fn no_pair_of_accidents_destroys_the_state() {
    let cells = cells();
    let count = cells.len();
    assert!(count > 0, "no cell has that name");
    let template = Template::create();
    let cells = Mutex::new(cells.into_iter());
    let next = || cells.lock().unwrap().next();
    let failed = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..CELLS_AT_ONCE {
            scope.spawn(|| {
                while let Some(cell) = next() {
                    let ended = catch_unwind(AssertUnwindSafe(|| cell.run(&template)));
                    match ended.unwrap_or_else(|_| Err("see the panic above".to_owned())) {
                        Ok(steps) => println!("ok      {cell}: {steps}"),
                        Err(why) => {
                            println!("FAILED  {cell}: {why}");
                            failed
                                .lock()
                                .unwrap()
                                .push(format!("EVERMIND_ACCIDENT='{cell}' just accidents"));
                        }
                    }
                }
            });
        }
    });
    let failed = failed.into_inner().unwrap();
    assert!(
        failed.is_empty(),
        "{} of {count} cells failed; to repeat them:\n{}",
        failed.len(),
        failed.join("\n")
    );
    println!("all {count} cells passed");
}
