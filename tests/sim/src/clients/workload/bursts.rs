//! A client with several callers, whose operations share batches.

use evermind_checker::health::is_answered;
use evermind_checker::history::{Op, Reply};
use tokio::task::JoinSet;

use super::{Client, SHORT_TIMEOUT};
use crate::clients::exchange::Exchange;
use crate::clients::request::ClientRequest;

impl Client<'_> {
    /// Acquires several locks of its own at once, some of them twice. Then it extends some of the
    /// grants and releases the others, and then it releases the rest.
    pub(super) async fn burst(&mut self) {
        let mut acquires = Vec::new();
        for _ in 0..self.rng.between(2, 6) {
            let mut request = self.request(Op::Acquire {
                lease_ms: self.rng.pick(&[150, 600, 600]),
                retry_attempts: self.rng.pick(&[0, 2]),
                retry_delay_ms: 100,
                retry_jitter_ms: 0,
                fifo: true,
            });
            request.key = format!("{}-{}", self.own("burst"), self.rng.between(1, 6));
            acquires.push(request);
        }
        let mut answered = self.invoke_together(acquires).await;
        for extends_per_mille in [500, 0] {
            let mut next = Vec::new();
            for (request, reply) in answered {
                if matches!(reply, Reply::Granted { .. } | Reply::Extended { .. }) {
                    let op = if self.rng.chance(extends_per_mille) {
                        Op::Extend { extend_by_ms: 200 }
                    } else {
                        Op::Release
                    };
                    next.push(self.same(&request, op));
                }
            }
            answered = self.invoke_together(next).await;
        }
    }

    /// Sends the operations in one batch. If that gives no reply, they are sent once more, in
    /// another batch and under the same numbers.
    async fn invoke_together(
        &mut self,
        requests: Vec<ClientRequest>,
    ) -> Vec<(ClientRequest, Reply)> {
        let nodes = [self.node, self.clients.any_node(&self.rng)];
        let mut callers = JoinSet::new();
        for mut request in requests {
            let (clients, number) = (self.clients.clone(), self.number);
            callers.spawn(async move {
                let mut exchange = Exchange::new(&clients, number);
                let mut reply = None;
                for node in nodes {
                    reply = exchange
                        .invoke_in_batch(node, &mut request, SHORT_TIMEOUT)
                        .await;
                    if reply.as_ref().is_none_or(is_answered) {
                        break;
                    }
                }
                (request, reply.unwrap_or(Reply::Unknown))
            });
        }
        let answered = callers.join_all().await;
        for (request, reply) in &answered {
            self.finish(request, reply);
        }
        answered
    }
}
