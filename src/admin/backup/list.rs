//! `evermind backup list`.

use std::path::Path;
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use data_encoding::HEXLOWER;
use evermind_process::exit::Failure;
use evermind_process::say;
use evermind_server::backup::{Entry, Store};
use evermind_storage::state_machine::{BackupHeader, SnapshotError};

use super::summary::{Summary, date};
use crate::cli::duration::{as_ms, show};
use crate::cli::{output, table};

/// The most files whose headers are read. In a bucket, each takes a request.
const FILES_MAX: usize = 10_000;

pub(super) fn run(dir: &Path, json: bool) -> Result<ExitCode, Failure> {
    let backups = find(dir)?;
    if json {
        let summary =
            |(file, header): &(Entry, _)| Summary::new(&file.path, file.bytes, header).json;
        let list: serde_json::Value = backups.iter().map(summary).collect();
        output::line(&list.to_string())?;
    } else if backups.is_empty() {
        say!("no backups in {}", dir.display());
    } else {
        let header = ["CREATED", "AGE", "CLUSTER", "LOG INDEX", "BYTES", "FILE"];
        output::write(&table::render(
            &header,
            &backups.iter().map(row).collect::<Vec<_>>(),
        ))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the backups in `dir`, oldest first.
fn find(dir: &Path) -> Result<Vec<(Entry, BackupHeader)>, Failure> {
    let store = Store::of(dir)?;
    let mut files = store.list(dir)?;
    if files.len() > FILES_MAX {
        return Err(
            Failure::new(format!("{} has more than {FILES_MAX} files", dir.display()))
                .hint("keep backups in a directory or under a prefix of their own"),
        );
    }
    files.retain(|file| file.path.extension().is_none_or(|end| end != "unfinished"));
    let mut backups = Vec::new();
    for file in files {
        let is_named_backup = file.path.extension().is_some_and(|end| end == "backup");
        match store.header(&file)? {
            Ok(header) => backups.push((file, header)),
            Err(SnapshotError::Damaged { .. }) if !is_named_backup => {}
            Err(error) => say!("warning: skipped {}: {error}", file.path.display()),
        }
    }
    backups.sort_by_key(|(file, header)| (header.wall_ms, file.path.clone()));
    Ok(backups)
}

fn row((file, header): &(Entry, BackupHeader)) -> Vec<String> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let index = header.state.last_applied.map_or(0, |last| last.index);
    vec![
        date(header.wall_ms),
        show(as_ms(now.unwrap_or_default()).saturating_sub(header.wall_ms)),
        HEXLOWER.encode(&header.cluster[..4]),
        index.to_string(),
        file.bytes.to_string(),
        file.path.display().to_string(),
    ]
}
