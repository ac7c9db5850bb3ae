//! `evermind tls rotate`: replaces the CA and the cluster secret in three steps.

use std::fmt::Write as _;
use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::Path;

use evermind_process::exit::{Failure, OTHER};
use evermind_process::file::read;
use evermind_server::tls::{Certificate, certificates};

use crate::admin::node_file::{self, Rotated};
use crate::cli::contexts::{Context, Contexts};
use crate::cli::output;

pub(super) fn run(file: &Path) -> Result<(), Failure> {
    let text = read("--config", file).map_err(|failure| failure.code(OTHER))?;
    let shown = file.display();
    let failed = |error: io::Error| {
        Failure::new(format!("cannot change {shown}: {error}"))
            .hint("--config expects the file of `evermind init`, in a directory that this user can write to")
    };
    // A symbolic link stays one.
    let path = file.canonicalize().map_err(failed)?;
    let rotated = node_file::rotate(&text, &shown.to_string())?;
    let staged = node_file::stage(&path, &rotated.text).map_err(failed)?;
    // A node on this machine must still be able to read the file.
    let kept = fs::metadata(&path).and_then(|old| {
        fchown(staged.as_file(), Some(old.uid()), Some(old.gid()))?;
        staged.as_file().set_permissions(old.permissions())
    });
    kept.map_err(failed)?;
    // The contexts first. They trust the CA that is in use before and after the step, so the
    // command can be repeated if the file is not replaced.
    let contexts = update_contexts(&rotated)?;
    staged.persist(&path).map_err(|error| failed(error.error))?;
    node_file::sync_directory(&path).map_err(failed)?;
    output::write(&next_steps(rotated.step, &shown.to_string(), &contexts))
}

/// Sets the CA certificates of each context that trusts the cluster's CA. Returns their names.
fn update_contexts(rotated: &Rotated) -> Result<Vec<String>, Failure> {
    let is_of_cluster = |context: &Context| {
        let trusted = certificates(context.ca.as_deref().unwrap_or_default().as_bytes());
        let mut trusted = trusted.iter().flatten().map(Certificate::read);
        trusted.any(|ca| ca.as_ref() == Ok(&rotated.signer))
    };
    if !Contexts::load()?.by_name.values().any(is_of_cluster) {
        return Ok(Vec::new());
    }
    Contexts::update(|all| {
        let mut names = Vec::new();
        for (name, context) in &mut all.by_name {
            if is_of_cluster(context) {
                context.ca = Some(rotated.ca.clone());
                names.push(name.clone());
            }
        }
        Ok(names)
    })
}

fn next_steps(step: u8, file: &str, contexts: &[String]) -> String {
    let (done, then) = match step {
        1 => (
            "accepts a new CA and cluster secret, and still uses the old ones",
            "Give every client the new ca-cert, which has both CAs.\n\
             When all nodes and clients have it, run this command again.",
        ),
        2 => (
            "uses the new CA and cluster secret, and still accepts the old ones",
            "When all nodes have restarted, run this command again.",
        ),
        _ => (
            "has only the new CA and cluster secret",
            "Give every client the new ca-cert. That completes the rotation.",
        ),
    };
    let mut text = format!("Step {step} of 3: {file} {done}.\n");
    let _ = match contexts {
        [] => writeln!(
            text,
            "No context of this user has this cluster's CA, so none was updated."
        ),
        names => writeln!(text, "Updated the CA of the context: {}.", names.join(", ")),
    };
    let _ = write!(
        text,
        "\nCopy the file to each machine, and restart the nodes one at a time.\n\
         Before each restart, run: evermind cluster ok-to-stop --wait 2m\n{then}\n"
    );
    text
}
