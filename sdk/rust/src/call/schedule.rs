//! The time and the node of a call's next attempt. See rule 3 in `docs/reference/clients.md`.

use std::sync::Arc;

use super::attempt::Attempt;
use super::{Call, Reason};
use crate::clock::Moment;
use crate::error::Error;
use crate::node::Node;
use crate::telemetry::TelemetryEvent;

/// The maximum number of open requests of a waiting acquire, and of any call to a sole node.
const OPEN_MAX: usize = 3;

impl Call<'_> {
    /// Returns the time of the next attempt. It moves later when a queued attempt is sent.
    pub(super) fn next_at(&self) -> Moment {
        let hedge_at = || self.in_flight.last().map(|latest| self.hedge_at(latest));
        let due = self.retry_at.or_else(hedge_at);
        due.map_or(self.not_before, |due| due.max(self.not_before))
    }

    fn hedge_at(&self, latest: &Attempt) -> Moment {
        if !self.spec.is_hedged() {
            return self.limit;
        }
        let started = latest.started();
        let usual = if self.nodes.route.len() == 1 {
            self.nodes.hedge_after(&self.spec, 1) * 2
        } else {
            self.nodes.hedge_after(&self.spec, self.in_flight.len())
        };
        match self.wait() {
            Some(wait) => self.silent_at(latest, usual).min(wait.overdue_at()),
            None => started.plus(usual),
        }
    }

    pub(super) fn on_timer(&mut self) -> Result<(), Error> {
        let now = Moment::now();
        if now >= self.limit {
            return Err(self.give_up());
        }
        if now < self.next_at() {
            return Ok(());
        }
        // 1. Find out why the latest attempt has no outcome.
        let is_retry = self.retry_at.take().is_some();
        let mut is_successor = false;
        if let Some(latest) = self.in_flight.last_mut().filter(|_| !is_retry) {
            // An attempt that only waits for the retry budget reveals nothing about its node.
            let is_late = !latest.is_unsent() || latest.node.is_full(self.spec.lane);
            is_successor = latest.ticket.is_waiting();
            self.has_position |= is_successor;
            if is_late && !std::mem::replace(&mut latest.is_late, true) {
                self.silences += 1;
                // A proxy may be buffering the response to a waiting request that was not heard.
                if !is_successor || latest.heard_until.is_some() {
                    self.nodes.route.mark_slow(&latest.node);
                }
            }
        }
        // 2. An attempt that is still queued moves, instead of getting a copy.
        if let Some(latest) = self.in_flight.last().filter(|latest| latest.is_unsent()) {
            match self.unused_node().filter(|_| latest.is_late) {
                Some(node) => self.move_to(node),
                None => self.postpone(now),
            }
            return Ok(());
        }
        // 3. Send a copy, or the next operation of a long wait.
        if let Some(next) = self.queued.as_mut().and_then(|queued| queued.renew(now)) {
            self.continue_as(next)?;
        }
        let Some(node) = self.next_node() else {
            self.postpone(now);
            return Ok(());
        };
        if self.wait().is_some() && self.in_flight.len() >= OPEN_MAX {
            self.in_flight.remove(0);
        }
        // A NAT that has dropped the unanswered request's connection has dropped the others too.
        if let Some(latest) = self.in_flight.last() {
            node.close_idle_before(latest.started());
        }
        if !is_successor {
            let endpoint = node.endpoint();
            self.nodes.hook.record(&TelemetryEvent::Retry { endpoint });
        }
        self.send(node, Reason::Repeat);
        Ok(())
    }

    /// Moves an attempt that is queued for a slow node, if another node is not slow.
    pub(super) fn leave_slow_node(&mut self) {
        let route = &self.nodes.route;
        let is_stuck = |latest: &Attempt| latest.is_unsent() && route.is_slow(&latest.node);
        if self.in_flight.last().is_some_and(is_stuck)
            && let Some(node) = self.unused_node().filter(|node| !route.is_slow(node))
        {
            self.move_to(node);
        }
    }

    /// Withdraws the latest attempt, and queues it for `node`. It still counts as a try, because
    /// another thread may be sending it.
    fn move_to(&mut self, node: Arc<Node>) {
        let is_charged = self
            .in_flight
            .pop()
            .is_some_and(|latest| latest.ticket.is_charged);
        self.send(
            node,
            if is_charged {
                Reason::Repeat
            } else {
                Reason::First
            },
        );
    }

    fn postpone(&mut self, now: Moment) {
        self.not_before = now.plus(self.nodes.hedge_after(&self.spec, 1) / 4);
    }

    fn unused_node(&self) -> Option<Arc<Node>> {
        self.nodes.route.next(|node| {
            let is_there = |attempt: &Attempt| Arc::ptr_eq(&attempt.node, node);
            self.throttled.allows(node) && !self.in_flight.iter().any(is_there)
        })
    }

    /// Selects the node for a retry or a hedge. `None` if no node may get another request yet.
    fn next_node(&self) -> Option<Arc<Node>> {
        if self.wait().is_some() {
            return self.next_node_of_wait();
        }
        let route = &self.nodes.route;
        // A sole address may be a proxy that chooses another node for each connection.
        let may_share = self.in_flight.len() < OPEN_MAX && route.len() == 1;
        // The requests of a wait that has run out must not keep its last request from any node.
        let has_only_waits = self.in_flight.iter().all(|it| it.ticket.is_waiting());
        let may_repeat = may_share || has_only_waits;
        self.unused_node()
            .or_else(|| route.next(|node| may_repeat && self.throttled.allows(node)))
    }
}
