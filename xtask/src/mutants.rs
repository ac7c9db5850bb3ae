//! `cargo xtask mutants`: runs the simulator and the clients' tests with each seeded bug, which
//! they must find.
//!
//! The seed that found a bug is recorded and tried first the next time. If it no longer finds the
//! bug, which any change of the server or the simulator can cause, the search starts at seed 1.

mod client_mutants;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::thread;

use anyhow::{Context, Result, bail};
use clap::Args;
use serde::Deserialize;

use self::client_mutants::Patch;
use crate::porcupine;
use crate::process;
use crate::sim;
use crate::workspace::Workspace;

/// The file with the recorded seeds.
const FILE: &str = "tests/sim/mutants.toml";

/// Seeded bugs to try.
#[derive(Debug, Args)]
#[allow(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct Mutants {
    /// Maximum number of seeds to try for each bug.
    #[arg(long, default_value_t = 400)]
    seeds: u64,
    /// Search from seed 1 instead of trying the recorded seeds first.
    #[arg(long)]
    search: bool,
    /// Record the seeds that found the bugs.
    #[arg(long)]
    update: bool,
    /// Try only the bugs in the clients, which need no simulation.
    #[arg(long)]
    clients: bool,
    /// Try only the bugs that the simulator must find.
    #[arg(long, conflicts_with = "clients")]
    server: bool,
    /// Try only these bugs. Default: all.
    name: Vec<String>,
}

#[derive(Debug, Clone, Deserialize)]
struct Mutant {
    name: String,
    about: String,
}

/// The seed and the rules that caught a bug.
struct Found {
    seed: u64,
    by: Vec<String>,
}

/// A search for seeds that catch the bugs.
struct Hunt<'a> {
    program: &'a Path,
    seeds_max: u64,
    /// The seeds to try first, by bug.
    recorded: BTreeMap<String, u64>,
    /// Seeds that are clean without any bug.
    clean: Mutex<BTreeSet<u64>>,
}

/// One line of the table.
struct Row {
    name: String,
    about: String,
    seed: String,
    /// The rules or tests that caught it, if any.
    by: Option<String>,
}

impl Mutants {
    /// Tries each bug until it is found. Returns `false` if one is not.
    pub(crate) fn run(&self, workspace: &Workspace) -> Result<bool> {
        let mut patches = client_mutants::list(workspace)?;
        // The simulator is built only for its own bugs.
        let is_patch = |name: &String| patches.iter().any(|patch| patch.name == *name);
        let is_simulated =
            !self.clients && (self.name.is_empty() || !self.name.iter().all(is_patch));
        let program = is_simulated.then(|| sim::build(workspace)).transpose()?;
        let mut all = program
            .as_deref()
            .map(list)
            .transpose()?
            .unwrap_or_default();
        self.check_names(&all, &patches)?;
        let is_chosen = |name: &String| self.name.is_empty() || self.name.contains(name);
        patches.retain(|patch| !self.server && is_chosen(&patch.name));
        all.retain(|mutant| is_chosen(&mutant.name));

        // The clients first, because they take the least time.
        let mut rows = Vec::new();
        for (patch, by) in client_mutants::try_all(workspace, patches)? {
            rows.push(Row {
                name: patch.name,
                about: patch.about,
                seed: String::new(),
                by: (!by.is_empty()).then(|| by.join(", ")),
            });
        }
        if let Some(program) = program {
            self.simulate(workspace, &program, all, &mut rows)?;
            confirm_with_porcupine(workspace, &program, &mut rows)?;
        }
        let width = rows.iter().map(|row| row.name.len()).max().unwrap_or(0);
        println!("{:width$}  {:>5}  caught by", "bug", "seed");
        for Row {
            name,
            about,
            seed,
            by,
        } in &rows
        {
            let by = by.clone().unwrap_or_else(|| format!("NOT CAUGHT: {about}"));
            println!("{name:width$}  {seed:>5}  {by}");
        }
        let caught = rows.iter().filter(|row| row.by.is_some()).count();
        println!("mutants: {caught} of {} caught", rows.len());
        Ok(caught == rows.len())
    }

    fn check_names(&self, all: &[Mutant], patches: &[Patch]) -> Result<()> {
        let names = all.iter().map(|mutant| &mutant.name);
        let names: Vec<&String> = names
            .chain(patches.iter().map(|patch| &patch.name))
            .collect();
        for name in &self.name {
            if !names.contains(&name) {
                let names: Vec<&str> = names.iter().map(|name| name.as_str()).collect();
                bail!(
                    "unknown seeded bug {name}\nhint: one of {}",
                    names.join(", ")
                );
            }
        }
        Ok(())
    }

    /// Tries the bugs of the server, and records the seeds that found them.
    fn simulate(
        &self,
        workspace: &Workspace,
        program: &Path,
        all: Vec<Mutant>,
        rows: &mut Vec<Row>,
    ) -> Result<()> {
        let file = workspace.root().join(FILE);
        let mut recorded: BTreeMap<String, u64> =
            toml::from_str(&fs::read_to_string(&file).context(FILE)?).context(FILE)?;
        let hunt = Hunt {
            program,
            seeds_max: self.seeds,
            recorded: if self.search {
                BTreeMap::new()
            } else {
                recorded.clone()
            },
            clean: Mutex::default(),
        };
        let found = hunt.try_all(&all)?;
        let mut is_new = false;
        for Mutant { name, about } in all {
            let found = found[&name].as_ref();
            if let Some(found) = found {
                is_new |= recorded.insert(name.clone(), found.seed) != Some(found.seed);
            }
            rows.push(Row {
                about: format!("{about} ({} seeds)", self.seeds),
                seed: found.map_or("-".to_owned(), |found| found.seed.to_string()),
                by: found.map(|found| found.by.join(", ")),
                name,
            });
        }
        if self.update {
            fs::write(&file, text(&recorded)).context(FILE)?;
            println!("recorded in {FILE}");
        } else if is_new {
            println!(
                "hint: some recorded seeds are out of date, which costs time: cargo xtask mutants --update"
            );
        }
        Ok(())
    }
}

/// Counts each bug in [`porcupine::MUTANTS`] as caught only if Porcupine finds it too.
fn confirm_with_porcupine(workspace: &Workspace, simulator: &Path, rows: &mut [Row]) -> Result<()> {
    for row in rows {
        if let Some(by) = &row.by
            && porcupine::MUTANTS.contains(&row.name.as_str())
        {
            let seed = porcupine::catch(&porcupine::build(workspace)?, simulator, &row.name)?;
            row.about = format!("Porcupine rejects no history; found only by {by}");
            row.by = seed.map(|seed| format!("{by}, Porcupine (seed {seed})"));
        }
    }
    Ok(())
}

/// The seeded bugs of the simulator.
fn list(program: &Path) -> Result<Vec<Mutant>> {
    let mut list = Command::new(program);
    list.arg("--list-mutants");
    let listed = process::output(list)?;
    let all = listed.lines().map(serde_json::from_str);
    all.collect::<Result<_, _>>()
        .context("reading the list of seeded bugs")
}

fn text(recorded: &BTreeMap<String, u64>) -> String {
    let mut text =
        "# The seed that finds each seeded bug, written by `cargo xtask mutants --update`.\n"
            .to_owned();
    for (name, seed) in recorded {
        writeln!(text, "{name} = {seed}").expect("writing to a string cannot fail");
    }
    text
}

impl Hunt<'_> {
    fn try_all(&self, all: &[Mutant]) -> Result<BTreeMap<String, Option<Found>>> {
        let queue: Mutex<VecDeque<&Mutant>> = Mutex::new(all.iter().collect());
        let found = Mutex::new(BTreeMap::new());
        let workers = thread::available_parallelism().map_or(1, usize::from);
        thread::scope(|scope| {
            let mut threads = Vec::new();
            for _ in 0..workers {
                threads.push(scope.spawn(|| -> Result<()> {
                    loop {
                        let next = queue
                            .lock()
                            .unwrap_or_else(PoisonError::into_inner)
                            .pop_front();
                        let Some(mutant) = next else { return Ok(()) };
                        let how = self.try_one(&mutant.name)?;
                        match &how {
                            Some(found) => {
                                eprintln!("{}: caught, seed {}", mutant.name, found.seed);
                            }
                            None => eprintln!("{}: NOT CAUGHT", mutant.name),
                        }
                        let mut found = found.lock().unwrap_or_else(PoisonError::into_inner);
                        found.insert(mutant.name.clone(), how);
                    }
                }));
            }
            for thread in threads {
                match thread.join() {
                    Ok(ended) => ended?,
                    Err(panic) => std::panic::resume_unwind(panic),
                }
            }
            Ok::<_, anyhow::Error>(())
        })?;
        Ok(found.into_inner().unwrap_or_else(PoisonError::into_inner))
    }

    fn try_one(&self, name: &str) -> Result<Option<Found>> {
        if let Some(seed) = self.recorded.get(name)
            && let Some(found) = self.search(name, *seed, 1)?
        {
            return Ok(Some(found));
        }
        self.search(name, 1, self.seeds_max)
    }

    /// Runs seeds with a bug until one has a finding.
    fn search(&self, name: &str, from: u64, count: u64) -> Result<Option<Found>> {
        let mut command = Command::new(self.program);
        command
            .args(["--seed", &from.to_string(), "--count", &count.to_string()])
            .arg("--until-found")
            .env("EVERMIND_MUTANT", name);
        let text = process::output(command)?;
        let last = text.lines().last().context("the simulator has no output")?;
        let line: sim::Line =
            serde_json::from_str(last).with_context(|| format!("reading {last}"))?;
        if line.clean {
            return Ok(None);
        }
        self.check_clean(line.seed)?;
        Ok(Some(Found {
            seed: line.seed,
            by: line.caught_by,
        }))
    }

    /// A finding counts only if the same seed is clean without the bug.
    fn check_clean(&self, seed: u64) -> Result<()> {
        let clean = || self.clean.lock().unwrap_or_else(PoisonError::into_inner);
        if clean().contains(&seed) {
            return Ok(());
        }
        let mut without = Command::new(self.program);
        without.args(["--seed", &seed.to_string()]);
        let text = process::output(without)?;
        let line: sim::Line =
            serde_json::from_str(text.trim()).context("reading the run without the bug")?;
        if !line.clean {
            bail!(
                "seed {seed} has findings without any seeded bug\nhint: cargo xtask sim --seed {seed}"
            );
        }
        clean().insert(seed);
        Ok(())
    }
}
