//! The life of a session: its locks, its keep-alives, and each way in which it can end.

use std::time::Duration;

use evermind_checker::history::sessions::SessionOp;
use evermind_checker::history::{Op, Reply};
use tokio::time::{Instant, sleep_until};

use super::{Client, SHORT_TIMEOUT};
use crate::clients::request::ClientRequest;

impl Client<'_> {
    pub(super) async fn use_session(&mut self) {
        let ttl_ms = self.rng.between(1_000, 2_500);
        let mut open = self.for_session("", SessionOp::Open { ttl_ms });
        open.idempotency = self.idempotency();
        let mut again = open.clone();
        let Reply::SessionOpen(opened) = self.invoke(&mut open, SHORT_TIMEOUT).await else {
            return;
        };
        let id = open.uuid;
        for _ in 0..self.rng.between(1, 3) {
            self.acquire_with_options(Some(&id)).await;
            self.pause(300).await;
            self.keep_alive(&id).await;
        }
        match self.rng.between(0, 9) {
            0..3 => self.invoke_session(&id, SessionOp::Close).await,
            3..5 if !opened.name.is_empty() => {
                for _ in 0..self.rng.between(1, 2) {
                    let name = opened.name.clone();
                    let is_immediate = self.rng.chance(300);
                    self.invoke_session(&id, SessionOp::ForceClose { name, is_immediate })
                        .await;
                }
            }
            5..8 => {
                // The next keep-alive arrives around the moment at which the session expires.
                let sent = Instant::now();
                self.keep_alive(&id).await;
                let after_ms = ttl_ms + self.rng.between(0, 100) - 80;
                sleep_until(sent + Duration::from_millis(after_ms)).await;
                self.keep_alive(&id).await;
            }
            // The client crashes.
            _ => {}
        }
        match self.rng.between(0, 5) {
            0 | 1 => self.keep_alive(&id).await,
            2 => self.acquire_with_options(Some(&id)).await,
            3 => self.invoke_session("", SessionOp::List).await,
            4 if again.idempotency.is_some() => drop(self.invoke(&mut again, SHORT_TIMEOUT).await),
            _ => {}
        }
    }

    pub(super) async fn keep_alive(&mut self, id: &str) {
        self.invoke_session(id, SessionOp::KeepAlive).await;
    }

    async fn invoke_session(&mut self, id: &str, op: SessionOp) {
        let mut request = self.for_session(id, op);
        self.invoke(&mut request, SHORT_TIMEOUT).await;
    }

    pub(super) fn for_session(&self, id: &str, op: SessionOp) -> ClientRequest {
        let has_body = !matches!(op, SessionOp::ForceClose { .. });
        ClientRequest {
            tenant: self.tenant,
            soft_fail: has_body && self.rng.chance(150),
            ..ClientRequest::new(String::new(), id.to_owned(), Op::Session(op))
        }
    }
}
