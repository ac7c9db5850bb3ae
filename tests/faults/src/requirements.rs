//! Probes the privileges that rows need. If a container denies one, its rows are reported as not
//! run. A missing tool is different: its row fails and names the package to install.

use std::fs::{self, File};
use std::path::Path;

use crate::matrix::Row;
use crate::report::Report;
use crate::system::firewall;
use crate::system::tool::{self, Failure};

/// The rows that this machine can run. Notes the others in the report.
pub(crate) fn supported(rows: Vec<Row>, dir: &Path, report: &mut Report) -> Vec<Row> {
    let network = denied(&rows, |row| row.setup.network, namespaces);
    let filters = denied(&rows, |row| row.setup.firewall, firewall::probe);
    let disks = denied(&rows, |row| row.setup.image_mib.is_some(), || disks(dir));
    let tracing = denied(&rows, |row| row.setup.traced, tracing);
    let names = denied(&rows, |row| row.setup.dns, mounts);
    let mut supported = Vec::new();
    for row in rows {
        let needs = [
            (row.setup.network, &network),
            (row.setup.firewall, &filters),
            (row.setup.image_mib.is_some(), &disks),
            (row.setup.traced, &tracing),
            (row.setup.dns, &names),
        ];
        let lacks = needs
            .into_iter()
            .find(|(needed, why)| *needed && why.is_some());
        match lacks.and_then(|(_, why)| why.clone()) {
            Some(why) => report.omit(row.number, row.fault, why),
            None => supported.push(row),
        }
    }
    supported
}

/// Probes a privilege that some of these rows need. Returns the reason if it is denied.
fn denied(
    rows: &[Row],
    needs: impl Fn(&Row) -> bool,
    attempt: impl FnOnce() -> Result<(), Failure>,
) -> Option<String> {
    match rows.iter().any(needs).then(attempt)? {
        Err(Failure::Failed(why)) => Some(format!("not permitted on this machine: {why}")),
        Ok(()) | Err(Failure::NotStarted(_)) => None,
    }
}

fn namespaces() -> Result<(), Failure> {
    let name = format!("evermind-probe-{}", std::process::id());
    tool::attempt("ip", &["netns", "add", &name])?;
    tool::attempt("ip", &["netns", "del", &name])?;
    let device = File::options().read(true).write(true).open("/dev/net/tun");
    device
        .map(drop)
        .map_err(|error| Failure::Failed(format!("/dev/net/tun: {error}")))
}

fn disks(dir: &Path) -> Result<(), Failure> {
    let image = dir.join(format!("probe-{}", std::process::id()));
    let path = crate::system::image::text(&image);
    let file = File::create(&image).expect("an image file");
    file.set_len(1 << 20).expect("disk space for an image");
    let device = tool::attempt("losetup", &["--find", "--show", &path]);
    let result = device.and_then(|device| tool::attempt("losetup", &["--detach", device.trim()]));
    let _ = fs::remove_file(&image);
    result.map(drop)
}

fn tracing() -> Result<(), Failure> {
    tool::attempt("strace", &["-o", "/dev/null", "true"]).map(drop)
}

fn mounts() -> Result<(), Failure> {
    tool::attempt("unshare", &["--mount", "true"]).map(drop)
}
