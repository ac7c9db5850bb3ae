//! Runs every script in `tests/scripts` and compares its output.
//!
//! A script consists of blocks: commands, `---`, their output, a blank line. Lines that start with
//! `#` are comments. See [`crate::script`] for the commands.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use crate::formats::Samples;
use crate::script::Script;

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts")
}

/// The script with its current output.
fn rerun(text: &str, samples: &mut Samples) -> Result<String, String> {
    let mut script = Script::new();
    script.samples = std::mem::take(samples);
    let mut now = String::new();
    let mut printed = String::new();
    let mut in_output = false;
    for line in text.lines().chain(std::iter::once("")) {
        if line.is_empty() {
            if !printed.is_empty() {
                writeln!(now, "---\n{}", printed.trim_end()).unwrap();
            }
            printed.clear();
            in_output = false;
            now.push('\n');
        } else if line == "---" {
            in_output = true;
        } else if !in_output {
            writeln!(now, "{line}").unwrap();
            if !line.starts_with('#') {
                let effects = script.run(line).map_err(|why| format!("`{line}`: {why}"))?;
                printed.push_str(&effects);
            }
        }
    }
    *samples = script.samples;
    Ok(format!("{}\n", now.trim_end()))
}

#[test]
fn scripts_have_their_recorded_output() {
    let list = |folder| {
        std::fs::read_dir(folder)
            .unwrap()
            .map(|e| e.unwrap().path())
    };
    let mut names: Vec<_> = list(folder()).flat_map(list).collect();
    names.sort();
    assert!(!names.is_empty(), "no scripts in {}", folder().display());
    let update = std::env::var_os("UPDATE_GOLDEN").is_some();
    let mut failures = String::new();
    let mut samples = Samples::default();
    for path in names {
        let before = std::fs::read_to_string(&path).unwrap();
        let now = match rerun(&before, &mut samples) {
            Ok(now) => now,
            Err(why) => {
                writeln!(failures, "{}: {why}", path.display()).unwrap();
                continue;
            }
        };
        if update {
            std::fs::write(&path, now).unwrap();
        } else if now != before {
            writeln!(failures, "{}:", path.display()).unwrap();
            for (number, (was, is)) in before.lines().zip(now.lines()).enumerate() {
                if was != is {
                    writeln!(failures, "  line {}\n  - {was}\n  + {is}", number + 1).unwrap();
                    break;
                }
            }
        }
    }
    assert!(
        failures.is_empty(),
        "{failures}\nreproduce: cargo test --test rules scripts\n\
         accept the new output: UPDATE_GOLDEN=1 cargo test --test rules scripts"
    );
    samples.check(update);
}
