//! Limits the listing responses that a node buffers for slow clients.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use evermind_lock::names::IdentityId;
use evermind_protocol::Code;
use evermind_raft::shares::{RESERVED_SLOTS, has_room};
use parking_lot::Mutex;

use crate::contract::problem::Problem;

/// The maximum number of list responses per identity that are being built or sent. A response takes
/// up to about 1 MiB, and the snapshot of an event stream about 4 MiB.
const PER_IDENTITY_MAX: usize = 16;
/// The number of buffered listing pages that identities share on this node. Beyond it, the node has
/// [`RESERVED_SLOTS`] for identities without a page, and [`PER_IDENTITY_MAX`] pages for operators.
const SHARED_MAX: usize = 128;

/// Counts the listing pages that are buffered in memory.
#[derive(Default)]
pub(crate) struct Pages(Mutex<Count>);

#[derive(Default)]
struct Count {
    all: usize,
    /// The number of buffered pages of each identity. The entry for `None` counts the pages of
    /// operators, which the field `all` excludes.
    by_identity: HashMap<Option<IdentityId>, usize>,
}

/// A reservation of memory for one page of a listing. Dropping it frees the reservation.
pub(crate) struct Page {
    pages: Arc<Pages>,
    identity: Option<IdentityId>,
}

/// An encoded page of a listing. It keeps its memory reservation until it is written to the socket.
struct PageBytes {
    bytes: Bytes,
    _page: Page,
}

impl Pages {
    /// Reserves capacity for one page, or fails with 429.
    pub(crate) fn reserve(self: &Arc<Self>, identity: &IdentityId) -> Result<Page, Problem> {
        self.reserve_for(Some(identity))
    }

    /// Reserves capacity for one page of an identity, or of an operator (`None`), or fails with 429.
    pub(crate) fn reserve_for(
        self: &Arc<Self>,
        identity: Option<&IdentityId>,
    ) -> Result<Page, Problem> {
        let identity = identity.cloned();
        let mut count = self.0.lock();
        let own = (count.by_identity.get(&identity).copied()).unwrap_or_default();
        let fits = identity.is_none() || has_room(own, count.all, SHARED_MAX, RESERVED_SLOTS);
        if own >= PER_IDENTITY_MAX || !fits {
            let detail = format!(
                "limit reached: this node buffers at most {PER_IDENTITY_MAX} list responses per identity, and fewer as it nears {SHARED_MAX} in total; read your earlier responses before listing again"
            );
            return Err(Problem::new(Code::RateLimited, detail));
        }
        count.all += usize::from(identity.is_some());
        count.by_identity.insert(identity.clone(), own + 1);
        drop(count);
        Ok(Page {
            pages: Arc::clone(self),
            identity,
        })
    }
}

impl Page {
    /// Ties the reservation to `bytes`, so that it lasts until they are written to the socket.
    pub(crate) fn hold(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(PageBytes { bytes, _page: self })
    }
}

impl AsRef<[u8]> for PageBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        let mut count = self.pages.0.lock();
        count.all -= usize::from(self.identity.is_some());
        if let Some(own) = count.by_identity.get_mut(&self.identity) {
            *own -= 1;
            if *own == 0 {
                count.by_identity.remove(&self.identity);
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    #[test]
    fn an_identity_has_its_share_until_its_pages_are_written() {
        let pages = Arc::new(Pages::default());
        let (one, other) = (
            IdentityId::new("one").unwrap(),
            IdentityId::new("other").unwrap(),
        );
        let mut written: Vec<Bytes> = (0..PER_IDENTITY_MAX)
            .map(|_| pages.reserve(&one).unwrap().hold(Bytes::from_static(b"{}")))
            .collect();
        assert!(pages.reserve(&one).is_err());
        assert!(pages.reserve(&other).is_ok());
        written.pop();
        assert!(pages.reserve(&one).is_ok());
        drop(written);
        assert!(pages.0.lock().by_identity.is_empty());
    }

    #[test]
    fn greedy_identities_leave_pages_to_a_newcomer_and_to_operators() {
        let pages = Arc::new(Pages::default());
        let mut taken = Vec::new();
        for number in 0..200 {
            let identity = IdentityId::new(&number.to_string()).unwrap();
            assert!(
                pages.reserve(&identity).is_ok() || number > RESERVED_SLOTS,
                "{number}"
            );
            taken.extend(std::iter::from_fn(|| pages.reserve(&identity).ok()));
        }
        assert_eq!(taken.len(), SHARED_MAX + RESERVED_SLOTS);
        assert!(pages.reserve_for(None).is_ok());
    }
}
