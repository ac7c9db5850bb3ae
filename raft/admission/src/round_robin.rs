//! The limiter in which tenants take turns.

use std::sync::Arc;

use evermind_lock::names::TenantId;
use tokio::sync::Semaphore;

use crate::permit::{Permit, Source};
use crate::semaphores::{Semaphores, wait};

/// Admits one job at a time by default. A tenant's next job waits for at most one job of each other
/// tenant.
///
/// A job passes two FIFO queues: its tenant's, and then the node's. A tenant therefore has at most
/// one job in the node's queue. The tenant `None` stands for all operators.
pub struct RoundRobin {
    tenants: Semaphores<Option<TenantId>>,
    node: Arc<Semaphore>,
}

impl Default for RoundRobin {
    fn default() -> Self {
        Self::new(1)
    }
}

impl RoundRobin {
    /// Creates a queue that admits one job each of up to `tenant_count` tenants at a time.
    pub fn new(tenant_count: usize) -> Self {
        Self {
            tenants: Semaphores::new(1),
            node: Arc::new(Semaphore::new(tenant_count)),
        }
    }

    /// Waits until a job of `tenant` may run. Dropping the future leaves the queue.
    pub async fn acquire(&self, tenant: Option<&TenantId>) -> Permit {
        self.acquire_after(tenant, async {}).await.0
    }

    /// Waits for the tenant's earlier jobs, then for `pause`, and then for the other tenants, whom
    /// the pause does not delay. Also returns the output of `pause`. Dropping the future leaves the
    /// queue.
    pub async fn acquire_after<T>(
        &self,
        tenant: Option<&TenantId>,
        pause: impl Future<Output = T>,
    ) -> (Permit, T) {
        let first_of_tenant = wait(self.tenants.get(&tenant.cloned()), 1).await;
        let output = pause.await;
        let source = Source::RoundRobin {
            _running: wait(Arc::clone(&self.node), 1).await,
            _first_of_tenant: first_of_tenant,
        };
        (Permit(source), output)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_tenant_with_many_jobs_delays_another_by_one() {
        let queue = RoundRobin::default();
        let noisy = TenantId::new("noisy").unwrap();
        let quiet = TenantId::new("quiet").unwrap();
        let enqueue = |tenant| {
            let mut job = Box::pin(queue.acquire(Some(tenant)));
            assert!(job.as_mut().now_or_never().is_none());
            job
        };
        let permit = queue.acquire(Some(&noisy)).now_or_never().unwrap();
        let mut many: Vec<_> = (0..16).map(|_| enqueue(&noisy)).collect();
        let other = enqueue(&quiet);
        drop(permit);
        assert!(many[0].as_mut().now_or_never().is_none());
        let permit = other.now_or_never().expect("the other tenant is next");
        // A job whose client disconnected is skipped.
        many.drain(..2);
        drop(permit);
        assert!(many[0].as_mut().now_or_never().is_some());
    }

    #[test]
    fn the_permit_is_free_again_after_the_last_job() {
        let queue = RoundRobin::default();
        let tenant = TenantId::new("one").unwrap();
        for _ in 0..3 {
            let _running = queue.acquire(Some(&tenant)).now_or_never().unwrap();
            assert!(queue.acquire(None).now_or_never().is_none());
        }
        assert!(queue.acquire(None).now_or_never().is_some());
    }
}
