//! The settings and commands that earlier releases had, and their replacements.

use crate::exit::Failure;

const SEEDS: &str = "use --seeds with the peer addresses of the members";
const ADD: &str = "use --seeds, and admit a new node with `evermind cluster add NAME`";
const CERTIFICATES: &str =
    "nodes issue their own certificates from ca-cert and ca-key, which `evermind init` writes";

/// Each removed setting or command, and its replacement.
const REMOVED: [(&str, &str); 10] = [
    ("node-id", "use --seeds; the cluster assigns the ids"),
    ("initial-cluster", SEEDS),
    ("found", "use --seeds, and `evermind cluster bootstrap`"),
    ("join", SEEDS),
    ("join-token", ADD),
    ("join-token-file", ADD),
    ("learner", "use `evermind cluster add --learner NAME`"),
    ("cluster token", ADD),
    ("tls init", CERTIFICATES),
    ("tls sign", CERTIFICATES),
];

/// Fails with a usage error if `name` is a removed setting (`node-id`) or command (`tls sign`).
/// `written` is the form that the operator used, such as `EVERMIND_NODE_ID`.
pub fn check(name: &str, written: &str) -> Result<(), Failure> {
    let Some((_, replacement)) = REMOVED.iter().find(|(removed, _)| *removed == name) else {
        return Ok(());
    };
    Err(Failure::usage(format!("`{written}` was removed")).hint(format!(
        "{replacement}. An existing cluster keeps its data: see \"Clusters started with earlier \
         flags\" in docs/operate/upgrade.md"
    )))
}
