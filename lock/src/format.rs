//! The stored layouts.

pub mod record;
