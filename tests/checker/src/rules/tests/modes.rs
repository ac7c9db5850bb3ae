//! M, F2 and X with several holders of one lock.

use super::*;

fn shared(fence_from: u64) -> Mode {
    Mode::Shared { fence_from }
}

/// A writer, then two readers.
fn readers() -> Script {
    Script::new()
        .hold("w", (1, 5), 4, Mode::Exclusive)
        .hold("a", (10, 50), 5, shared(5))
        .hold("b", (20, 30), 6, shared(5))
}

#[test]
fn a_writer_waits_for_every_reader() {
    let writer = |from_ms| readers().hold("x", (from_ms, 60), 7, Mode::Exclusive);
    passes(&writer(50));
    assert_eq!(broken(&writer(49)), [Check::MutualExclusion]);
}

#[test]
fn permits_add_up() {
    let of_five = |permits| Mode::Permits { permits, limit: 5 };
    let third = |permits| {
        Script::new()
            .hold("a", (1, 9), 1, of_five(2))
            .hold("b", (2, 9), 2, of_five(2))
            .hold("c", (3, 9), 3, of_five(permits))
    };
    passes(&third(1));
    assert_eq!(broken(&third(2)), [Check::MutualExclusion]);
}

#[test]
fn a_reader_fences_out_the_writer_before_it_unless_that_became_a_reader() {
    for wrong in [4, 8] {
        assert_eq!(
            broken(&readers().hold("c", (21, 22), 7, shared(wrong))),
            [Check::TokenOrder]
        );
    }
    passes(
        &Script::new()
            .hold("w", (1, 5), 4, Mode::Downgraded)
            .hold("w", (6, 9), 4, shared(4))
            .hold("a", (6, 9), 5, shared(4)),
    );
}

#[test]
fn a_store_accepts_all_readers_and_no_earlier_writer() {
    let after_b = |uuid, token, accepted| {
        readers()
            .write("b", 6, 21, true)
            .fence_from(5)
            .write(uuid, token, 22, accepted)
    };
    passes(&after_b("a", 5, true));
    passes(&after_b("w", 4, false));
    assert_eq!(broken(&after_b("a", 5, false)), [Check::FencedStore]);
    assert_eq!(broken(&after_b("w", 4, true)), [Check::FencedStore]);
}
