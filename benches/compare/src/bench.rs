//! Options that all measurements share.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};

/// Flags of every kind of measurement.
#[derive(clap::Args)]
pub(crate) struct Bench {
    /// The release build of `evermind`
    #[arg(long, value_name = "FILE", default_value = "evermind")]
    pub(crate) evermind: PathBuf,
    /// Directory for the servers' data and for the results
    #[arg(long, value_name = "DIR", default_value = "target/bench")]
    dir: PathBuf,
    /// Number of rounds; each starts new servers
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) rounds: u32,
    /// Duration of each measurement, such as 4s or 500ms
    #[arg(long, value_name = "TIME", default_value = "4s", value_parser = crate::duration)]
    pub(crate) duration: Duration,
    /// Print JSON instead of tables
    #[arg(long)]
    pub(crate) json: bool,
}

impl Bench {
    /// Returns the working directory, created if necessary. Absolute, because the servers run in
    /// other directories.
    pub(crate) fn directory(&self) -> Result<PathBuf> {
        fs::create_dir_all(&self.dir)
            .with_context(|| format!("creating {}", self.dir.display()))?;
        let whole = self.dir.canonicalize();
        whole.with_context(|| format!("finding {}", self.dir.display()))
    }

    /// Writes the results to a file as JSON, and prints either the JSON or the tables.
    pub(crate) fn report(&self, file: &Path, values: &str, tables: &str) -> Result<()> {
        fs::write(file, values).with_context(|| format!("writing {}", file.display()))?;
        eprintln!("the results of every round are in {}", file.display());
        if self.json {
            println!("{values}");
        } else {
            print!("{tables}");
        }
        Ok(())
    }
}
