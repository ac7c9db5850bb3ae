//! Runs the libFuzzer binary of one target, and checks that it has done its work.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::corpus::{Corpus, files};
use crate::process;

const LIMITS: [&str; 3] = [
    // The memory of the process, including the sanitizer's.
    "-rss_limit_mb=2048",
    // No input of a few KiB may cause a single allocation of this size.
    "-malloc_limit_mb=128",
    // After this many seconds an input counts as a hang.
    "-timeout=20",
];
/// The maximum length of an input: nearly everything that any target reads. Used from the start,
/// because short inputs achieve little if an input is a list of steps.
const LENGTH: [&str; 2] = ["-max_len=2048", "-len_control=0"];
/// The time in which a target must reach its minimum, even on a slow and busy machine.
const TIME_LIMIT: &str = "-max_total_time=1800";

pub(super) struct Fuzzer {
    pub(super) binary: PathBuf,
    pub(super) corpus: Corpus,
    /// The file need not exist.
    pub(super) dictionary: PathBuf,
    /// The directory for failing inputs.
    pub(super) artifacts: PathBuf,
}

impl Fuzzer {
    /// Executes each committed input.
    pub(super) fn replay(&self) -> Result<String> {
        let inputs = self.corpus.committed_inputs()?;
        ensure!(!inputs.is_empty(), "the corpus has no inputs");
        let output = self.command().args(&inputs).output()?;
        let printed = String::from_utf8_lossy(&output.stderr);
        let last = printed.rsplit("Running: ").next().unwrap_or_default();
        ensure!(output.status.success(), "{}: {last}", output.status);
        check_executed(&printed, &inputs)?;
        Ok(format!("{} inputs replayed", inputs.len()))
    }

    /// Fuzzes until both `minimum` and `duration` are reached.
    pub(super) fn fuzz(&self, minimum: usize, duration: Duration) -> Result<String> {
        let began = Instant::now();
        let inputs = self.corpus.committed_inputs()?.len();
        ensure!(inputs > 0, "the corpus has no inputs");
        // libFuzzer counts the loading of the corpus, which must not use up the minimum.
        let runs = minimum + inputs + files(&self.corpus.found)?.len();
        let printed = self.run(&[&format!("-runs={runs}"), TIME_LIMIT])?;
        let mut count = executions(&printed, runs)?;
        let left_s = duration.saturating_sub(began.elapsed()).as_secs();
        if left_s > 0 {
            count += executions(&self.run(&[&format!("-max_total_time={left_s}")])?, 1)?;
        }
        let seconds = began.elapsed().as_secs();
        Ok(format!(
            "{count} executions in {seconds} s, minimum {minimum}"
        ))
    }

    /// Adds the found inputs with new coverage to the archive. Removes nothing.
    pub(super) fn pack(&self) -> Result<String> {
        let mut merge = self.command();
        merge.arg("-merge=1");
        merge.args([&self.corpus.unpacked, &self.corpus.found]);
        process::run(merge)?;
        self.corpus.pack()?;
        self.replay()
    }

    fn run(&self, stop: &[&str]) -> Result<String> {
        let mut command = self.command();
        command.args(stop).args(LENGTH);
        // Our inputs reach so many features that this schedule took up to half of the CPU time.
        command.arg("-entropic=0");
        command.args(["-print_final_stats=1", "-verbosity=0", "-print_funcs=0"]);
        if self.dictionary.is_file() {
            command.arg(format!("-dict={}", self.dictionary.display()));
        }
        // New inputs are written to the first directory.
        let dirs = [
            &self.corpus.found,
            &self.corpus.unpacked,
            &self.corpus.seeds,
        ];
        command.args(dirs.iter().filter(|dir| dir.is_dir()));
        let (is_clean, printed) = process::watched(command)?;
        ensure!(
            is_clean,
            "see the report above\nhint: {} {} {}/*",
            self.binary.display(),
            LIMITS.join(" "),
            self.artifacts.display()
        );
        Ok(printed)
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.binary);
        command.args(LIMITS);
        command.arg(format!("-artifact_prefix={}/", self.artifacts.display()));
        command
    }
}

fn check_executed(printed: &str, inputs: &[PathBuf]) -> Result<()> {
    for input in inputs {
        let input = input.display();
        let line = format!("Executed {input} in ");
        ensure!(printed.contains(&line), "{input} was not executed");
    }
    Ok(())
}

/// Returns libFuzzer's count of executions. Fails if it is missing or below `minimum`.
fn executions(printed: &str, minimum: usize) -> Result<usize> {
    let mut lines = printed.lines();
    let count = lines.find_map(|line| line.strip_prefix("stat::number_of_executed_units:"));
    let count = count.context("no count of executions")?.trim().parse()?;
    ensure!(
        count >= minimum,
        "only {count} of {minimum} executions within the time limit\n\
         hint: use an idle machine, or profile the target"
    );
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_below_the_minimum_fails() {
        let printed = "Done\nstat::number_of_executed_units: 1558\n";
        assert_eq!(executions(printed, 1_558).ok(), Some(1_558));
        assert!(executions(printed, 1_559).is_err());
        assert!(executions("Done\n", 0).is_err());
    }

    #[test]
    fn a_replay_that_skips_an_input_fails() {
        let printed = "Running: ab\nExecuted ab in 0 ms\nRunning: a\n";
        assert!(check_executed(printed, &["ab".into()]).is_ok());
        assert!(check_executed(printed, &["ab".into(), "a".into()]).is_err());
    }
}
