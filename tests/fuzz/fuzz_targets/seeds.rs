//! Writes the initial corpus of `peer_frames`: one valid frame of each kind. The corpora of
//! `nested_bodies` and the Redis targets are written by hand. The other targets have no initial
//! corpus: `arbitrary` decodes their inputs, and fuzzing found them.

use std::path::Path;
use std::{fs, io};

fn main() -> io::Result<()> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus/peer_frames");
    fs::create_dir_all(&dir)?;
    for (number, seed) in evermind_fuzz::peer_frames::seeds().into_iter().enumerate() {
        fs::write(dir.join(format!("seed-{number:02}")), seed)?;
    }
    Ok(())
}
