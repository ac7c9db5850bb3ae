use super::*;

fn worker(workload: Workload, number: u64, clients: u64, keys: u64) -> Worker {
    let benchmark = Benchmark {
        targets: Vec::new(),
        api_key: "k".into(),
        workload,
        clients,
        keys,
        run: 10,
        spread: false,
        once: Once::Client,
        duration: Duration::from_secs(1),
    };
    Worker::new(
        number,
        Rc::new(benchmark),
        Rc::new(RefCell::new(Results::new(Duration::from_secs(2)).unwrap())),
    )
}

#[test]
fn clients_of_cycle_never_share_a_lock() {
    let mut seen = std::collections::BTreeSet::new();
    for number in 0..3 {
        let mut worker = worker(Workload::Cycle, number, 3, 9);
        for turn in 0..3 {
            worker.choose(turn);
            assert!(seen.insert(worker.key), "{}", worker.key);
        }
    }
    assert_eq!(seen.len(), 9);
}

#[test]
fn hold_acquires_every_lock_once() {
    let mut seen = std::collections::BTreeSet::new();
    for number in 0..3 {
        let mut worker = worker(Workload::Hold, number, 3, 8);
        while !worker.is_done() {
            worker.choose(worker.cycles);
            worker.cycles += 1;
            assert!(seen.insert(worker.key), "{}", worker.key);
        }
    }
    assert_eq!(seen.len(), 8);
    assert_eq!(seen.last(), Some(&7));
}

#[test]
fn bodies_are_json() {
    for workload in [
        Workload::Cycle,
        Workload::ShortClients,
        Workload::Contended,
        Workload::Fifo,
        Workload::Hold,
        Workload::Extend,
    ] {
        let mut worker = worker(workload, 1, 2, 4);
        for op in [Op::Acquire, Op::Extend, Op::Release] {
            worker.choose(1);
            worker.write_body(op);
            let body: serde_json::Value = serde_json::from_slice(&worker.body).unwrap();
            assert!(body["key"].as_str().unwrap().starts_with("bench-"));
            assert_eq!(
                body["fifo"] == true,
                workload == Workload::Fifo && op == Op::Acquire
            );
        }
    }
}
