//! The conformance suite of the client libraries. `README.md` describes the cases and the drivers.

mod case;
mod driver;
mod expression;
mod filler;
mod invariants;
mod journal;
mod proxy;
mod run;
mod scope;
mod stall;
mod step;

use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::thread;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::Parser;
use evermind_harness::TestCluster;
use evermind_harness::process::EVERMIND;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use parking_lot::Mutex;
use serde::Serialize;

use crate::case::Case;
use crate::run::Suite;

/// Checks a client library against a real cluster. `EVERMIND_BIN` names the server.
#[derive(Parser)]
struct Arguments {
    /// Run only these cases: a name, or else a part of names.
    cases: Vec<String>,
    /// Run only every Nth of the selected cases, in the order of their names.
    #[arg(long, value_name = "N", default_value = "1")]
    every: NonZeroUsize,
    /// Print the outcomes as one JSON array.
    #[arg(long)]
    json: bool,
    /// The number of cases that run at once. They spend most of their time waiting.
    #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u16).range(1..))]
    jobs: u16,
    /// The driver's program and arguments.
    #[arg(last = true, required = true)]
    driver: Vec<String>,
}

#[derive(Serialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Verdict {
    Passed,
    Failed,
    Skipped,
}

#[derive(Serialize)]
struct Outcome {
    case: String,
    verdict: Verdict,
    /// Includes the wait for other drivers to start.
    seconds: f64,
    /// The reason for a failure or a skip.
    detail: String,
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let selected = case::select(case::load()?, &arguments.cases)?.into_iter();
    let mut cases: Vec<_> = selected.step_by(arguments.every.get()).collect();
    // Cases are taken from the end, so the longest start first.
    cases.sort_by_key(|case| case.seconds);
    ensure!(
        EVERMIND.exists(),
        "{} does not exist\nhint: cargo build, or set EVERMIND_BIN",
        EVERMIND.display()
    );
    // One case has more than 1,000 waiting requests. The drivers and nodes inherit the limit.
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, hard.min(65_536), hard)?;
    let suite = Suite {
        cluster: TestCluster::start(),
        runtime: tokio::runtime::Runtime::new()?,
        driver: arguments.driver.clone(),
        starting: Mutex::new(()),
    };
    let (queue, outcomes) = (Mutex::new(cases), Mutex::new(Vec::new()));
    let next = || queue.lock().pop();
    thread::scope(|threads| {
        for _ in 0..arguments.jobs {
            threads.spawn(|| {
                while let Some(case) = next() {
                    let outcome = judge(&suite, &case);
                    if !arguments.json {
                        print(&outcome);
                    }
                    outcomes.lock().push(outcome);
                }
            });
        }
    });
    drop(suite);
    let outcomes = outcomes.into_inner();
    let count = |verdict| outcomes.iter().filter(|o| o.verdict == verdict).count();
    let failed = count(Verdict::Failed);
    if arguments.json {
        println!("{}", serde_json::to_string(&outcomes)?);
    } else {
        let (passed, skipped) = (count(Verdict::Passed), count(Verdict::Skipped));
        println!("{passed} passed, {failed} failed, {skipped} skipped");
    }
    Ok(ExitCode::from(u8::from(failed > 0)))
}

fn judge(suite: &Suite, case: &Case) -> Outcome {
    let start = Instant::now();
    let (verdict, detail) = if case.sets_clock() && driver::libfaketime().is_none() {
        let why = "libfaketime is not installed; to install it: apt-get install faketime";
        (Verdict::Skipped, why.to_owned())
    } else if let Err(error) = stall::run(case.tight, || suite.run(case)) {
        let again = reproduction(&case.name, &suite.driver);
        (Verdict::Failed, format!("{error:#}\nrun again: {again}"))
    } else {
        (Verdict::Passed, String::new())
    };
    Outcome {
        case: case.name.clone(),
        verdict,
        seconds: start.elapsed().as_secs_f64(),
        detail,
    }
}

/// Returns the shell command that runs one case again.
fn reproduction(case: &str, driver: &[String]) -> String {
    let (server, runner) = (EVERMIND.display(), std::env::args().next());
    let server = format!("EVERMIND_BIN={server}");
    let words = ["env", &server, runner.as_deref().unwrap_or("?"), case, "--"];
    let words = words.into_iter().chain(driver.iter().map(String::as_str));
    shlex::try_join(words).unwrap_or_default()
}

fn print(outcome: &Outcome) {
    let Outcome { case, detail, .. } = outcome;
    let seconds = outcome.seconds;
    match outcome.verdict {
        Verdict::Passed => println!("passed  {seconds:5.1} s  {case}"),
        Verdict::Failed => println!("FAILED  {seconds:5.1} s  {case}\n{detail}\n"),
        Verdict::Skipped => println!("skipped          {case}: {detail}"),
    }
}
