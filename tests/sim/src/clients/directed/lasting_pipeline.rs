//! A pipeline that outlives its cluster: its processes take turns under one grant without expiry.
//!
//! A process repeats a refused start for some time. So it can bring a number that the lost cluster
//! has given to another process to the restored cluster.

use std::time::Duration;

use evermind_checker::history::{NO_EXPIRY, Op, Reply};
use evermind_lock::command::{StageName, StageRequest, StageStep, StageTerms};
use evermind_lock::names::Holder;

use super::sleep_ms;
use crate::clients::Clients;
use crate::clients::exchange::Exchange;
use crate::clients::request::ClientRequest;
use crate::clients::workload::acquire;
use crate::rng::Rng;

/// The number of the first process.
const NUMBER: u64 = 30;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Long enough for some stages to outlast the outage.
const STAGE_LEASE_MS: u64 = 12_000;

/// Acquires the lock, and runs stages until the clients are told to finish.
pub async fn work(clients: Clients) {
    let [mut first, mut second, mut third] = [0, 1, 2].map(|at| Process {
        clients: &clients,
        exchange: Exchange::new(&clients, NUMBER + at),
        rng: clients.rng.named(&format!("lasting process {at}")),
        number: NUMBER + at,
    });
    let Reply::Granted { token, .. } = first.invoke(&mut request(acquire(NO_EXPIRY, 0, 0))).await
    else {
        return;
    };
    tokio::join!(first.run(token), second.run(token), third.run(token));
}

fn request(op: Op) -> ClientRequest {
    ClientRequest::new("pipeline".to_owned(), "pipeline".to_owned(), op)
}

struct Process<'a> {
    clients: &'a Clients,
    exchange: Exchange<'a>,
    rng: Rng,
    number: u64,
}

impl Process<'_> {
    fn now_ms(&self) -> u64 {
        self.clients.now().0 / 1_000_000
    }

    async fn invoke(&mut self, request: &mut ClientRequest) -> Reply {
        let node = self.clients.any_node(&self.rng);
        self.exchange.invoke(node, request, REQUEST_TIMEOUT).await
    }

    async fn run(&mut self, token: u64) {
        while !self.clients.is_over() {
            let mut adoption = request(acquire(NO_EXPIRY, 0, 0));
            adoption.options.adopts = true;
            adoption.options.adopted_token = Some(token);
            self.invoke(&mut adoption).await;
            sleep_ms(self.rng.between(1, 1_000)).await;
            if let Some(number) = adoption.next_stage {
                let id = Holder::new(&format!("process-{}-{}", self.number, self.now_ms()));
                let id = id.expect("a valid id");
                let name = StageName { number, id };
                self.work_as(token, &name).await;
                self.step(token, &name, StageStep::End(None)).await;
            }
        }
    }

    /// Starts a stage, and renews it until the work is done or the deadline has passed.
    async fn work_as(&mut self, token: u64, name: &StageName) {
        let terms = StageTerms {
            lease_ms: STAGE_LEASE_MS,
            owner: None,
        };
        let mut step = StageStep::Start {
            terms: terms.clone(),
            ignores_freezes: false,
        };
        let done_ms = self.now_ms() + self.rng.pick(&[500, 1_500, 15_000]);
        let mut deadline_ms = done_ms;
        while self.now_ms() < deadline_ms.min(done_ms) && !self.clients.is_over() {
            let sent_ms = self.now_ms();
            if let Reply::Extended { expires_in_ms, .. } =
                self.step(token, name, step.clone()).await
            {
                deadline_ms = sent_ms + expires_in_ms;
                step = StageStep::Renew(terms.clone());
            }
            sleep_ms(self.rng.between(1, 600)).await;
        }
    }

    async fn step(&mut self, token: u64, name: &StageName, step: StageStep) -> Reply {
        let mut extend = request(Op::Renew {
            at_least_ms: STAGE_LEASE_MS,
            token,
        });
        let name = name.clone();
        extend.options.stage = Some(StageRequest { name, step });
        self.invoke(&mut extend).await
    }
}
