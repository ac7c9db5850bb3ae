//! A wait without a time limit: the client renews it with new operations, and settles the old ones.

use std::time::Duration;

use evermind_checker::history::Op;
use evermind_checker::history::numbering::numbered;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{Client, LONG_TIMEOUT, SHORT_TIMEOUT, acquire};
use crate::clients::exchange::Exchange;

impl Client<'_> {
    /// Waits for a lock of its own. In the end it is granted the lock, or abandons the wait by
    /// settling its last request, whose connection stays open.
    pub(super) async fn renew_wait(&mut self) {
        let Some((held, mut waits)) = self.hold_and_wait("renewed").await else {
            return;
        };
        waits.op = acquire(300, 4, 150);
        let mut requests = JoinSet::new();
        let mut names: Vec<String> = Vec::new();
        // More renewals than the four unsettled operations that a wait may have.
        for _ in 0..self.rng.pick(&[1, 1, 2, 6]) {
            self.settle(&names);
            names.push(self.next_operation());
            waits.idempotency = names.last().cloned();
            let (clients, number) = (self.clients.clone(), self.number);
            let node = clients.any_node(&self.rng);
            let mut waits = waits.clone();
            requests.spawn(async move {
                let mut exchange = Exchange::new(&clients, number);
                exchange.invoke(node, &mut waits, LONG_TIMEOUT).await;
            });
            sleep(Duration::from_millis(self.rng.between(20, 300))).await;
        }
        if self.rng.chance(500) {
            let mut extend = self.same(&held, Op::Extend { extend_by_ms: 200 });
            extend.idempotency = Some(self.next_operation());
            self.settle(&names);
            extend.settles = names;
            self.invoke(&mut extend, SHORT_TIMEOUT).await;
        }
        self.release(&held).await;
        while requests.join_next().await.is_some() {}
        self.release(&waits).await;
    }

    fn settle(&self, names: &[String]) {
        for (client, sequence) in names.iter().filter_map(|name| numbered(name)) {
            self.clients.numbering.settle(client, sequence);
        }
    }
}
