//! Keeps the cluster that a context records in step with the cluster that its URLs reach.

use evermind_client::{Client, ClusterIdentity};
use evermind_process::exit::Failure;
use evermind_process::say;
use parking_lot::Mutex;

use super::contexts::{Context, Contexts};

/// The clients that this command has created from a context.
static IN_USE: Mutex<Vec<InUse>> = Mutex::new(Vec::new());

struct InUse {
    name: String,
    context: Context,
    client: Client,
}

/// Returns the cluster that a context records.
pub(crate) fn recorded(context: &Context) -> Result<Option<ClusterIdentity>, Failure> {
    let parse = |text: &String| {
        text.parse().map_err(|_| {
            Failure::usage(format!("the context has an invalid cluster id `{text}`"))
                .hint("run `evermind context set --forget-cluster`")
        })
    };
    context.cluster.as_ref().map(parse).transpose()
}

/// Makes `client` expect the cluster of the context `name`, and remembers it for [`save`].
pub(super) fn expect(client: Client, name: &str, context: &Context) -> Result<Client, Failure> {
    let client = match recorded(context)? {
        Some(cluster) => client.with_cluster(cluster),
        None => client,
    };
    IN_USE.lock().push(InUse {
        name: name.to_owned(),
        context: context.clone(),
        client: client.clone(),
    });
    Ok(client)
}

/// Records the cluster that a client has found or moved on to, so that no later command goes back
/// to the earlier cluster. Call this when the command has finished.
pub(crate) fn save() {
    let in_use = std::mem::take(&mut *IN_USE.lock());
    // Each client began at the recorded cluster, so it can only have moved to a successor.
    let moved = in_use.iter().rev().find_map(|used| {
        let reached = used.client.cluster_identity()?;
        (recorded(&used.context).ok()? != Some(reached)).then_some((used, reached))
    });
    let Some((InUse { name, context, .. }, new)) = moved else {
        return;
    };
    let saved = Contexts::update(|contexts| {
        let latest = contexts.get_mut(name)?;
        // Another command may have changed the context meanwhile.
        if latest.urls == context.urls && latest.cluster == context.cluster {
            latest.cluster = Some(new.to_string());
        }
        Ok(())
    });
    // A read-only file that records no cluster is not worth a warning from every command.
    if let Ok(Some(old)) = recorded(context)
        && old.id != new.id
    {
        let old = old.id;
        let new = new.id;
        say!("warning: the cluster {new:08x} has replaced {old:08x} in the context `{name}`");
        if let Err(failure) = saved {
            say!("warning: {}", failure.message);
        }
    }
}
