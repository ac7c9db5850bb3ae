//! The CPU time of servers without clients.

use std::time::Duration;

use anyhow::Result;

use crate::server::{Server, total_cpu_seconds};

/// New servers still elect a leader, write their first files, or compile their code.
const SETTLE: Duration = Duration::from_secs(10);
const FOR: Duration = Duration::from_secs(30);

/// Returns the CPU time that all servers use together, in percent of one core.
pub(super) async fn percent_of_a_core(servers: &[Server]) -> Result<f64> {
    tokio::time::sleep(SETTLE).await;
    let before = total_cpu_seconds(servers)?;
    tokio::time::sleep(FOR).await;
    Ok((total_cpu_seconds(servers)? - before) / FOR.as_secs_f64() * 100.0)
}
