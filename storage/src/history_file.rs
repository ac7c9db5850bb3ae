//! The file that stores the history of locks: an image, followed by a journal.
//!
//! The file starts with a magic number and the cluster id. Frames follow, each with its length and
//! its CRC-32 (both `u32`, little endian). The first frame is the image. Unlike in the log, damage
//! is no reason to stop: the frames before it are an older history.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::data_dir::ClusterId;
use crate::disk::{Disk, DiskFile, read_exact_at, write_all_at};

const NAME: &str = "history";
const NEW_NAME: &str = "history.new";
const MAGIC: &[u8; 8] = b"evmhist1";
const FRAME_HEADER_BYTES: u64 = 8;

/// The journal may be this many times as large as the image, which keeps rewrites cheap.
const JOURNAL_FACTOR: u64 = 8;
const JOURNAL_BYTES_MIN: u64 = 16 << 10;
/// Maximum size of the journal, in bytes.
pub const JOURNAL_BYTES_MAX: u64 = 32 << 20;

/// Maximum size of an image, in bytes. An image is smaller than the memory of its history.
pub const IMAGE_BYTES_MAX: usize = 96 << 20;

/// The history file of a data directory. All methods block.
pub struct HistoryFile {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    header: Vec<u8>,
    /// `None` unless the file is intact up to its end.
    tail: Option<Tail>,
}

struct Tail {
    file: Arc<dyn DiskFile>,
    len: u64,
    image_end: u64,
}

impl HistoryFile {
    /// Refers to the file of `cluster` in the data directory `dir`, without opening it.
    pub fn new(disk: Arc<dyn Disk>, dir: &Path, cluster: ClusterId) -> Self {
        Self {
            disk,
            dir: dir.to_owned(),
            header: [MAGIC.as_slice(), &cluster].concat(),
            tail: None,
        }
    }

    /// Passes each frame to `visit`, if the file exists. Fails at the first damaged frame, if the
    /// file belongs to another cluster, or if `visit` fails.
    pub fn load(&mut self, mut visit: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        let path = self.dir.join(NAME);
        if !self.disk.exists(&path)? {
            return Ok(());
        }
        let file = self.disk.open(&path)?;
        let mut header = vec![0; self.header.len()];
        read_exact_at(&*file, &mut header, 0)?;
        if header != self.header {
            return Err(io::Error::other(
                "the file is not a history of this cluster",
            ));
        }
        let len = file.len()?;
        let mut offset = header.len() as u64;
        visit(&read_frame(&*file, len, &mut offset)?)?;
        let image_end = offset;
        while offset < len {
            visit(&read_frame(&*file, len, &mut offset)?)?;
        }
        // The last process may have exited between a rename and its sync.
        self.disk.sync_dir(&self.dir)?;
        self.tail = Some(Tail {
            file,
            len,
            image_end,
        });
        Ok(())
    }

    /// Appends a frame to the journal, and syncs the file if `is_durable`. Returns `false` if the
    /// file must be replaced instead: its journal is full, or it is not intact, as after an error.
    pub fn append(&mut self, frame: &[u8], is_durable: bool) -> io::Result<bool> {
        let Some(mut tail) = self.tail.take() else {
            return Ok(false);
        };
        let room = (tail.image_end * JOURNAL_FACTOR).clamp(JOURNAL_BYTES_MIN, JOURNAL_BYTES_MAX);
        if tail.len + FRAME_HEADER_BYTES + frame.len() as u64 > tail.image_end + room {
            return Ok(false);
        }
        tail.len = write_frame(&*tail.file, tail.len, frame)?;
        if is_durable {
            tail.file.sync_data()?;
        }
        self.tail = Some(tail);
        Ok(true)
    }

    /// Replaces the file atomically and durably. After an error, the old file remains.
    pub fn replace(&mut self, image: &[u8]) -> io::Result<()> {
        self.tail = None;
        let new = self.dir.join(NEW_NAME);
        let tail = self.write_new(&new, image).inspect_err(|_| {
            // On a full disk, the log needs the space.
            let _ = self.disk.remove(&new);
        })?;
        self.tail = Some(tail);
        Ok(())
    }

    fn write_new(&self, new: &Path, image: &[u8]) -> io::Result<Tail> {
        if self.disk.exists(new)? {
            self.disk.remove(new)?;
        }
        let file = self.disk.create(new)?;
        write_all_at(&*file, &self.header, 0)?;
        let len = write_frame(&*file, self.header.len() as u64, image)?;
        file.sync_data()?;
        self.disk.rename(new, &self.dir.join(NAME))?;
        self.disk.sync_dir(&self.dir)?;
        Ok(Tail {
            file,
            len,
            image_end: len,
        })
    }
}

/// Writes a frame at `offset`, and returns its end.
fn write_frame(file: &dyn DiskFile, offset: u64, frame: &[u8]) -> io::Result<u64> {
    let len = u32::try_from(frame.len()).map_err(io::Error::other)?;
    let header = [len, crc32fast::hash(frame)].map(u32::to_le_bytes);
    write_all_at(file, header.as_flattened(), offset)?;
    write_all_at(file, frame, offset + FRAME_HEADER_BYTES)?;
    Ok(offset + FRAME_HEADER_BYTES + u64::from(len))
}

/// Reads the frame at `offset`, and moves `offset` to its end.
fn read_frame(file: &dyn DiskFile, file_len: u64, offset: &mut u64) -> io::Result<Vec<u8>> {
    let damaged = || io::Error::other(format!("the frame at byte {offset} is damaged"));
    let mut header = [[0; 4]; 2];
    read_exact_at(file, header.as_flattened_mut(), *offset)?;
    let [len, sum] = header.map(u32::from_le_bytes);
    // Check before allocating: the length is not verified yet.
    let end = *offset + FRAME_HEADER_BYTES + u64::from(len);
    if !(1..=IMAGE_BYTES_MAX).contains(&(len as usize)) || end > file_len {
        return Err(damaged());
    }
    let mut frame = vec![0; len as usize];
    read_exact_at(file, &mut frame, *offset + FRAME_HEADER_BYTES)?;
    if crc32fast::hash(&frame) != sum {
        return Err(damaged());
    }
    *offset = end;
    Ok(frame)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::MemoryFile;

    #[test]
    fn a_length_beyond_the_file_is_refused_without_a_read() {
        let header = [u32::try_from(IMAGE_BYTES_MAX).unwrap(), 0].map(u32::to_le_bytes);
        let file = MemoryFile::new(header.concat());
        let error = read_frame(&file, FRAME_HEADER_BYTES, &mut 0).unwrap_err();
        assert_eq!(error.to_string(), "the frame at byte 0 is damaged");
    }
}
