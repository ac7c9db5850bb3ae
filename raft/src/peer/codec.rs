//! Frames, and the messages in them.

pub(super) mod append;
pub(super) mod frame;
pub(super) mod frame_writer;
pub(super) mod messages;
