//! Handshakes between two nodes, with an attacker between them who sees and changes everything and
//! does not know the secret.

use arbitrary::{Arbitrary, Unstructured};
use evermind_raft::peer::fuzzing::{Completed, STEPS, relayed};

use crate::damage::{Damage, damaged};
use crate::runtime;

/// The attacker's action on one message.
#[derive(Debug, Clone, Arbitrary)]
enum Relay {
    Unchanged,
    Damaged(Vec<Damage>),
    /// Sends an earlier message instead: back to its sender, or to the other side.
    Replayed(u8),
    Forged(Vec<u8>),
}

#[derive(Debug, Arbitrary)]
struct Attack {
    has_tls: bool,
    /// The two ends have TLS sessions with the attacker, not with each other.
    ends_tls: bool,
    steps: [Relay; STEPS],
}

/// Runs one input.
pub fn run(input: &[u8]) {
    let Ok(attack) = Attack::arbitrary(&mut Unstructured::new(input)) else {
        return;
    };
    let bindings = attack
        .has_tls
        .then_some([[1; 32], [if attack.ends_tls { 2 } else { 1 }; 32]]);
    let mut seen: Vec<Vec<u8>> = Vec::new();
    let relay = |step: usize, body: &[u8]| {
        seen.push(body.to_vec());
        let mut sent = match &attack.steps[step - 1] {
            Relay::Unchanged => body.to_vec(),
            Relay::Damaged(damages) => {
                let mut files = [body.to_vec()];
                for damage in damages.iter().take(4) {
                    damaged(&mut files, damage);
                }
                let [body] = files;
                body
            }
            Relay::Replayed(which) => seen[usize::from(*which) % seen.len()].clone(),
            Relay::Forged(body) => body.clone(),
        };
        // A frame is never empty.
        sent.truncate(1 << 10);
        if sent.is_empty() {
            sent.push(0);
        }
        sent
    };
    let (completed, changed) = runtime::block_on(relayed(bindings, relay));
    let is_bound = !(attack.has_tls && attack.ends_tls);
    // The dialer is done when it has sent the last message.
    let expected = Completed {
        dialer: is_bound && changed.is_none_or(|step| step == STEPS),
        acceptor: is_bound && changed.is_none(),
    };
    assert_eq!(completed, expected, "{attack:?}");
}
