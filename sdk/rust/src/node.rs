//! One address of an endpoint, with its lanes. See rule 2 in `docs/reference/clients.md`.
//!
//! A node carries one attempt of a call, alone or in a batch. The call keeps its own operation
//! number and time limit, and decides on retries. A single request runs in its caller's task, so
//! cancelling the call closes its connection.

mod batch;
mod codec;
mod lane;
mod pool;
mod queue;
mod ticket;

use std::sync::Arc;

use self::batch::Turn;
use self::lane::Lane;
use self::pool::{Place, Pool};
use self::ticket::Flight;
use crate::clock::Moment;
use crate::endpoint::Endpoint;
use crate::transport::{Host, LaneKind, Reply, Transport, TransportError};

pub(crate) use ticket::{Outcome, Progress, Ticket};

const RENEWALS_MAX: usize = 4;
const RELEASES_MAX: usize = 4;
const OTHERS_MAX: usize = 16;

pub(crate) struct Node {
    pub(crate) host: Arc<Host>,
    pub(crate) address_index: usize,
    renewals: Arc<Lane>,
    releases: Arc<Lane>,
    others: Arc<Lane>,
    /// The connections of requests that may wait for a lock. The client's wait slots bound them.
    waits: Arc<Pool>,
}

impl Node {
    pub(crate) fn new(
        transport: &Arc<Transport>,
        host: &Arc<Host>,
        address_index: usize,
    ) -> Arc<Self> {
        let pool = || Pool::new(transport, host, address_index);
        Arc::new(Self {
            host: Arc::clone(host),
            address_index,
            renewals: Lane::new(pool(), RENEWALS_MAX),
            releases: Lane::new(pool(), RELEASES_MAX),
            others: Lane::new(pool(), OTHERS_MAX),
            waits: pool(),
        })
    }

    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.host.endpoint
    }

    pub(crate) fn is_full(&self, kind: LaneKind) -> bool {
        self.lane(kind).is_full()
    }

    /// Closes the connections for calls of this kind that have been idle since before `moment`.
    pub(crate) fn close_idle_before(&self, kind: LaneKind, moment: Moment) {
        self.lane(kind).pool.close_idle_before(moment);
        if kind == LaneKind::Others {
            self.waits.close_idle_before(moment);
        }
    }

    /// Sends an attempt as soon as its lane and the retry budget allow.
    pub(crate) async fn send(self: Arc<Self>, ticket: Arc<Ticket>) -> Outcome {
        let lane = self.lane(ticket.call.lane);
        let mut place = None;
        if lane.can_batch(&ticket) {
            match lane.enqueue(Arc::clone(&ticket)).await {
                Turn::Batched(outcome) => return outcome,
                Turn::Alone(own) => place = Some(own),
            }
        } else if ticket.is_charged {
            lane.pool.transport.budget.spend().await;
        }
        let (pool, place) = match place.filter(|_| ticket.wait_timeout.is_none()) {
            None if ticket.wait_timeout.is_some() => (&self.waits, None),
            None => (&lane.pool, Some(lane.place().await)),
            place => (&lane.pool, place),
        };
        Outcome::Sent(send_alone(pool, &ticket, place).await)
    }

    fn lane(&self, kind: LaneKind) -> &Arc<Lane> {
        match kind {
            LaneKind::Renewals => &self.renewals,
            LaneKind::Releases => &self.releases,
            LaneKind::Others => &self.others,
        }
    }
}

async fn send_alone(
    pool: &Arc<Pool>,
    ticket: &Ticket,
    mut place: Place,
) -> Result<Reply, TransportError> {
    ticket.set_flight(Flight::start());
    let (connection, mut timeout) = pool.take(ticket.timeout, &mut place).await?;
    ticket.mark_sent();
    if let Some(wait_timeout) = ticket.wait_timeout {
        ticket.mark_waiting();
        timeout = wait_timeout;
    }
    pool.send(connection, &ticket.call, timeout).await
}
