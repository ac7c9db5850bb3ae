//! The rule by which tenants share a pool of one node, such as its connections or subscribers.
//!
//! The replicated pools have a similar rule in `lock/src/state/shares.rs`. Its reserve is a
//! fraction of the pool, which would be too few slots for the small pools of a node.

/// The usual number of slots that a pool keeps for tenants that have no slot yet.
pub const RESERVED_SLOTS: usize = 128;

/// Returns `true` if a tenant that has `own` slots of a pool may take another. All tenants together
/// have `total` slots, and the pool has `shared + reserved`.
///
/// A tenant must have fewer slots than are free in the shared part. A few tenants together could
/// still fill that part, so the reserved slots go only to tenants that have none.
pub fn has_room(own: usize, total: usize, shared: usize, reserved: usize) -> bool {
    own + total < shared || own == 0 && total < shared + reserved
}
