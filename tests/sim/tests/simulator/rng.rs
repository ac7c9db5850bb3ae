//! One seed determines every random number, and named streams are independent of each other.

use evermind_sim::rng::Rng;

fn draws(rng: &Rng) -> Vec<u64> {
    (0..100).map(|_| rng.number()).collect()
}

#[test]
fn equal_seeds_give_equal_streams() {
    assert_eq!(draws(&Rng::new(7)), draws(&Rng::new(7)));
    assert_ne!(draws(&Rng::new(7)), draws(&Rng::new(8)));
}

#[test]
fn every_kind_of_draw_repeats() {
    let all = |rng: &Rng| {
        let mut bytes = [0; 13];
        rng.fill(&mut bytes);
        let picked = rng.pick(&["a", "b", "c", "d"]);
        (bytes, picked, rng.between(3, 9_000), rng.chance(500))
    };
    let (one, other) = (Rng::new(3), Rng::new(3));
    for _ in 0..100 {
        assert_eq!(all(&one), all(&other));
    }
}

#[test]
fn a_named_stream_depends_only_on_the_seed_and_its_name() {
    let rng = Rng::new(7);
    let before = draws(&rng.named("net"));
    // Draws from other streams do not change it.
    draws(&rng);
    draws(&rng.named("disk 1"));
    assert_eq!(draws(&rng.named("net")), before);
    assert_eq!(draws(&Rng::new(7).named("net")), before);
    assert_ne!(draws(&rng.named("disk 1")), before);
    assert_ne!(draws(&Rng::new(8).named("net")), before);
    assert_ne!(draws(&Rng::new(7)), before);
    assert_ne!(draws(&rng.named("net").named("net")), before);
}

#[test]
fn drawing_from_a_named_stream_does_not_change_its_parent() {
    let (quiet, busy) = (Rng::new(7), Rng::new(7));
    draws(&busy.named("net"));
    assert_eq!(draws(&busy), draws(&quiet));
}

#[test]
fn clones_are_the_same_stream() {
    let (rng, plain) = (Rng::new(7), Rng::new(7));
    let clone = rng.clone();
    let shared: Vec<u64> = (0..50)
        .flat_map(|_| [rng.number(), clone.number()])
        .collect();
    assert_eq!(shared, draws(&plain));
}

#[test]
fn between_includes_both_bounds() {
    let rng = Rng::new(7);
    let mut drawn: Vec<u64> = (0..1_000).map(|_| rng.between(4, 6)).collect();
    drawn.sort_unstable();
    drawn.dedup();
    assert_eq!(drawn, [4, 5, 6]);
    assert_eq!(rng.between(9, 9), 9);
}

#[test]
fn a_chance_is_in_thousandths() {
    let rng = Rng::new(7);
    let how_often = |per_mille: u64| (0..10_000).filter(|_| rng.chance(per_mille)).count();
    assert_eq!(how_often(0), 0);
    assert_eq!(how_often(1_000), 10_000);
    assert!((2_700..3_300).contains(&how_often(300)));
}

#[test]
#[should_panic(expected = "something to pick from")]
fn picking_from_an_empty_list_panics() {
    Rng::new(7).pick::<u64>(&[]);
}
