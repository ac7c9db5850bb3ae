//! Checks that the nodes of a cluster at rest have the same history of locks, byte for byte.

use evermind_storage::codec;
use tokio::sync::oneshot;

use crate::world::World;

/// A node asks a member that was silent again after 30 s at most.
const AGREE_US_MAX: u64 = 40_000_000;
const POLL_INTERVAL_US: u64 = 50_000;

/// Runs the cluster until all histories are equal. Fails if they stay different.
pub(super) fn check_equal(world: &mut World) -> Result<(), String> {
    let deadline_us = world.now_us() + AGREE_US_MAX;
    loop {
        let images = images(world);
        if images
            .iter()
            .all(|image| image.is_some() && *image == images[0])
        {
            return Ok(());
        }
        if world.now_us() > deadline_us {
            let sizes: Vec<_> = images
                .iter()
                .map(|image| image.as_ref().map(Vec::len))
                .collect();
            return Err(format!("histories: the nodes differ, with {sizes:?} bytes"));
        }
    }
}

/// Returns the encoded history of each running node; `None` if it does not answer in time.
fn images(world: &mut World) -> Vec<Option<Vec<u8>>> {
    let mut answers = Vec::new();
    for (id, place) in &world.places {
        let Some(node) = world.node(*id) else {
            continue;
        };
        let (sender, answer) = oneshot::channel();
        answers.push(answer);
        place.host.spawn(async move {
            if let Ok(history) = node.history().await {
                let _ = sender.send(codec::encode(&*history));
            }
        });
    }
    let until_us = world.now_us() + POLL_INTERVAL_US;
    while world.now_us() < until_us {
        world.tick();
    }
    answers
        .iter_mut()
        .map(|answer| answer.try_recv().ok())
        .collect()
}
