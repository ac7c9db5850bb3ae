//! Writes one valid frame of each kind into the given directory, as inputs for `peer_frames`.

use std::path::PathBuf;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    let dir = PathBuf::from(env::args_os().nth(1).expect("usage: seeds DIRECTORY"));
    fs::create_dir_all(&dir)?;
    for (number, seed) in evermind_fuzz::peer_frames::seeds().into_iter().enumerate() {
        fs::write(dir.join(format!("seed-{number:02}")), seed)?;
    }
    Ok(())
}
