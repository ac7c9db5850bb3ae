//! Seeded bugs in the clients, and one in a rule that the simulation hardly reaches: the patches in
//! the directories of [`CLIENTS`].
//!
//! The first line of a patch describes the bug, and the second line names the test that must fail:
//! for a client, a case of the conformance suite.
//!
//! Patches are applied to a copy of the working tree, so an interrupted run leaves nothing behind.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use anyhow::{Context, Result, bail, ensure};

use crate::conformance::Runner;
use crate::drivers::{rust_driver, scripted_driver, typescript_driver};
use crate::process;
use crate::workspace::Workspace;

/// The clients, with their patches and the way to run their tests.
const CLIENTS: &[Client] = &[
    Client {
        name: "client",
        patches: "sdk/rust/mutants",
        test: rust_cases,
    },
    Client {
        name: "lock",
        patches: "lock/mutants",
        test: lock_tests,
    },
    Client {
        name: "sdk",
        patches: "sdk/typescript/mutants",
        test: typescript_cases,
    },
    Client {
        name: "python",
        patches: "sdk/python/mutants",
        test: |testbed, cases| {
            run_cases(testbed, &scripted_driver(&testbed.copy, "python")?, cases)
        },
    },
    Client {
        name: "go",
        patches: "sdk/go/mutants",
        test: |testbed, cases| run_cases(testbed, &scripted_driver(&testbed.copy, "go")?, cases),
    },
    Client {
        name: "java",
        patches: "sdk/java/mutants",
        test: |testbed, cases| run_cases(testbed, &scripted_driver(&testbed.copy, "java")?, cases),
    },
];

struct Client {
    /// The first part of the names of its bugs.
    name: &'static str,
    patches: &'static str,
    /// Runs tests in the copy. Fails if they do not compile.
    test: fn(&Testbed<'_>, &[&str]) -> Result<Vec<Outcome>>,
}

struct Testbed<'a> {
    workspace: &'a Workspace,
    /// The copy of the working tree.
    copy: PathBuf,
    /// Built from the working tree itself, so that the server has no seeded bug.
    runner: Runner,
}

/// The outcome of one test.
struct Outcome {
    test: String,
    passed: bool,
}

/// One seeded bug.
pub(crate) struct Patch {
    /// The name of the client and of the patch, such as `go/deadline-from-response`.
    pub(crate) name: String,
    pub(crate) about: String,
    /// The test that must fail.
    test: String,
    path: PathBuf,
}

/// Returns all seeded bugs in the clients.
pub(crate) fn list(workspace: &Workspace) -> Result<Vec<Patch>> {
    let mut all = Vec::new();
    for client in CLIENTS {
        let directory = workspace.root().join(client.patches);
        for entry in fs::read_dir(&directory).with_context(|| directory.display().to_string())? {
            let path = entry?.path();
            let header = fs::read_to_string(&path)?;
            let mut lines = header.lines();
            let about = lines.next().unwrap_or_default().to_owned();
            let test = lines.next().and_then(|line| line.strip_prefix("Test: "));
            let test = test.with_context(|| format!("{}: line 2 names no test", path.display()))?;
            let name = path.file_stem().unwrap_or_default().to_string_lossy();
            all.push(Patch {
                name: format!("{}/{name}", client.name),
                about,
                test: test.to_owned(),
                path,
            });
        }
    }
    all.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(all)
}

/// Tries each bug. Returns the tests that failed, which are none if it was not caught.
pub(crate) fn try_all(
    workspace: &Workspace,
    mut patches: Vec<Patch>,
) -> Result<Vec<(Patch, Vec<String>)>> {
    if patches.is_empty() {
        return Ok(Vec::new());
    }
    let testbed = &Testbed {
        workspace,
        copy: copy(workspace)?,
        runner: Runner::build(workspace)?,
    };
    thread::scope(|scope| {
        let threads: Vec<_> = CLIENTS
            .iter()
            .map(|client| {
                let is_own = |patch: &mut Patch| patch.name.split('/').next() == Some(client.name);
                let own: Vec<Patch> = patches.extract_if(.., is_own).collect();
                scope.spawn(move || client.try_all(testbed, own))
            })
            .collect();
        let mut all = Vec::new();
        for thread in threads {
            match thread.join() {
                Ok(found) => all.extend(found?),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
        Ok(all)
    })
}

impl Client {
    fn try_all(
        &self,
        testbed: &Testbed<'_>,
        patches: Vec<Patch>,
    ) -> Result<Vec<(Patch, Vec<String>)>> {
        if patches.is_empty() {
            return Ok(Vec::new());
        }
        // 1. A failure counts only if the test passes without the bug.
        let tests: Vec<&str> = patches.iter().map(|patch| patch.test.as_str()).collect();
        let outcomes = (self.test)(testbed, &tests)?;
        for test in tests {
            let mut own = outcomes
                .iter()
                .filter(|outcome| outcome.test.contains(test))
                .peekable();
            ensure!(own.peek().is_some(), "the test {test:?} does not exist");
            ensure!(
                own.all(|outcome| outcome.passed),
                "{test:?} fails without any bug"
            );
        }
        // 2. Apply and test one bug at a time.
        let mut all = Vec::new();
        for patch in patches {
            apply(&testbed.copy, &patch, &[])?;
            let outcomes = (self.test)(testbed, &[&patch.test])
                .with_context(|| format!("with {}", patch.path.display()))?;
            apply(&testbed.copy, &patch, &["--reverse"])?;
            let failed = outcomes.into_iter().filter(|outcome| !outcome.passed);
            let failed: Vec<String> = failed.map(|outcome| outcome.test).collect();
            let result = if failed.is_empty() {
                "NOT CAUGHT"
            } else {
                "caught"
            };
            eprintln!("{}: {result}", patch.name);
            all.push((patch, failed));
        }
        Ok(all)
    }
}

/// Copies the working tree, also files that are not committed yet.
fn copy(workspace: &Workspace) -> Result<PathBuf> {
    let copy = workspace.target_dir()?.join("client-mutants");
    process::remove_dir(&copy)?;
    let listed = [
        "ls-files",
        "-z",
        "--cached",
        "--others",
        "--exclude-standard",
    ];
    for file in process::output(workspace.program("git", &listed))?.split_terminator('\0') {
        let (from, to) = (workspace.root().join(file), copy.join(file));
        // A deleted file is listed until the deletion is committed.
        if from.is_file() {
            fs::create_dir_all(to.parent().context("every file has a directory")?)?;
            fs::copy(&from, &to).with_context(|| format!("copying {file}"))?;
        }
    }
    let modules = "sdk/typescript/node_modules";
    ensure!(
        workspace.root().join(modules).exists(),
        "{modules} does not exist\nhint: npm ci --prefix sdk/typescript"
    );
    std::os::unix::fs::symlink(workspace.root().join(modules), copy.join(modules))?;
    // Those modules link to the SDK of the working tree. The driver must find the copy first.
    let scope = copy.join("sdk/typescript/conformance/node_modules/@evermind-sh");
    fs::create_dir_all(&scope)?;
    std::os::unix::fs::symlink(copy.join("sdk/typescript/packages/sdk"), scope.join("sdk"))?;
    Ok(copy)
}

fn apply(copy: &Path, patch: &Patch, options: &[&str]) -> Result<()> {
    let mut git = Command::new("git");
    git.current_dir(copy)
        .arg("apply")
        .args(options)
        .arg(&patch.path);
    // The copy is inside of a repository, but not a part of it.
    git.env("GIT_CEILING_DIRECTORIES", copy.parent().unwrap_or(copy));
    process::output(git)
        .map(drop)
        .context("a seeded bug no longer applies: regenerate its patch")
}

/// A directory of its own: the shared one would keep the code with the seeded bug.
fn target_dir(workspace: &Workspace) -> Result<PathBuf> {
    Ok(workspace.target_dir()?.join("client-mutants-target"))
}

fn cargo(testbed: &Testbed<'_>, args: &[&str]) -> Result<Command> {
    let mut cargo = testbed.workspace.cargo(args);
    cargo
        .arg("--locked")
        .current_dir(&testbed.copy)
        .env("CARGO_TARGET_DIR", target_dir(testbed.workspace)?);
    Ok(cargo)
}

/// Runs the tests of the lock rules whose names contain one of these.
fn lock_tests(testbed: &Testbed<'_>, tests: &[&str]) -> Result<Vec<Outcome>> {
    let mut cargo = cargo(testbed, &["test", "-p", "evermind-lock", "--test", "rules"])?;
    cargo.arg("--").args(tests);
    let output = cargo.output().context("starting cargo test")?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    let outcomes = stdout.lines().filter_map(|line| {
        let (test, result) = line.strip_prefix("test ")?.rsplit_once(" ... ")?;
        Some(Outcome {
            test: test.rsplit("::").next()?.to_owned(),
            passed: result == "ok",
        })
    });
    let outcomes: Vec<_> = outcomes.collect();
    if outcomes.is_empty() {
        bail!("no test ran:\n{}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(outcomes)
}

fn rust_cases(testbed: &Testbed<'_>, cases: &[&str]) -> Result<Vec<Outcome>> {
    let build = ["build", "-p", "evermind-client", "--example", "conformance"];
    process::output(cargo(testbed, &build)?)?;
    run_cases(
        testbed,
        &rust_driver(&target_dir(testbed.workspace)?),
        cases,
    )
}

fn typescript_cases(testbed: &Testbed<'_>, cases: &[&str]) -> Result<Vec<Outcome>> {
    run_cases(testbed, &typescript_driver(&testbed.copy)?, cases)
}

/// Runs these cases of the conformance suite.
fn run_cases(testbed: &Testbed<'_>, driver: &[OsString], cases: &[&str]) -> Result<Vec<Outcome>> {
    let outcomes = testbed.runner.run(driver, cases)?.into_iter();
    let outcomes = outcomes.map(|outcome| {
        let (case, detail) = (outcome.case, outcome.detail);
        ensure!(outcome.verdict != "skipped", "{case}: {detail}");
        if let Some(reason) = detail.lines().next() {
            eprintln!("{case} failed: {reason}");
        }
        Ok(Outcome {
            test: case,
            passed: outcome.verdict == "passed",
        })
    });
    outcomes.collect()
}
