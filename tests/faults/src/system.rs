//! Operating system facilities that inject faults: disks, networks, DNS and system calls.

pub(crate) mod archive;
pub(crate) mod cleanup;
pub(crate) mod firewall;
pub(crate) mod image;
pub(crate) mod lan;
pub(crate) mod link;
pub(crate) mod name_server;
pub(crate) mod reset;
pub(crate) mod tool;
pub(crate) mod trace;
