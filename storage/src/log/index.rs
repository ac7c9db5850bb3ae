//! An index from entries to the frames on disk that hold them.

use std::collections::VecDeque;

/// The location of a frame that holds entries of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FrameRef {
    /// The first entry of the frame that is still part of the log.
    pub(super) first: u64,
    /// The last entry of the frame that is still part of the log.
    pub(super) last: u64,
    pub(super) segment: u64,
    /// The position in the segment, in bytes.
    pub(super) offset: u64,
    /// The length on disk.
    pub(super) bytes: usize,
    /// The frame's sequence number, which reads verify.
    pub(super) sequence: u64,
    /// Total bytes of all frames written before this frame.
    pub(super) position: u64,
}

/// The effect of a batch on the entries of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Effect {
    /// If the batch truncates entries that earlier batches wrote, the first index that it removes.
    pub(super) cut: Option<u64>,
    /// The first and the last entry that the batch adds, after its own truncations and purges.
    pub(super) range: Option<(u64, u64)>,
}

impl Effect {
    pub(super) fn append(&mut self, index: u64) {
        self.range = Some((self.range.map_or(index, |(first, _)| first), index));
    }

    /// Truncates the log: removes the entries from `index` on.
    pub(super) fn cut(&mut self, index: u64) {
        self.cut = Some(self.cut.map_or(index, |cut| cut.min(index)));
        self.range = self
            .range
            .filter(|(first, _)| *first < index)
            .map(|(first, last)| (first, last.min(index - 1)));
    }

    pub(super) fn purge_below(&mut self, index: u64) {
        self.range = self
            .range
            .filter(|(_, last)| *last >= index)
            .map(|(first, last)| (first.max(index), last));
    }
}

/// The frames that hold the entries of the log, in order.
#[derive(Debug, Default)]
pub(super) struct FrameIndex {
    frames: VecDeque<FrameRef>,
}

impl FrameIndex {
    /// Adds a frame that was written. Its entry range comes from `effect`.
    pub(super) fn add(&mut self, effect: &Effect, frame: FrameRef) {
        if let Some(cut) = effect.cut {
            // Frames that are cut in the middle keep their first entries.
            while let Some(back) = self.frames.back_mut()
                && back.last >= cut
            {
                if back.first < cut {
                    back.last = cut - 1;
                    break;
                }
                self.frames.pop_back();
            }
        }
        if let Some((first, last)) = effect.range {
            self.frames.push_back(FrameRef {
                first,
                last,
                ..frame
            });
        }
    }

    pub(super) fn purge_below(&mut self, index: u64) {
        while let Some(front) = self.frames.front_mut()
            && front.first < index
        {
            if front.last >= index {
                front.first = index;
                break;
            }
            self.frames.pop_front();
        }
    }

    /// Returns the oldest segment that still holds an entry.
    pub(super) fn first_segment(&self) -> Option<u64> {
        self.frames.front().map(|frame| frame.segment)
    }

    /// Returns the frames with entries in `[start, end)`, up to `bytes_max` bytes but at least one
    /// frame. Narrows each frame's entry range to the request.
    pub(super) fn find(&self, start: u64, end: u64, bytes_max: usize) -> Vec<FrameRef> {
        let from = self.frames.partition_point(|frame| frame.last < start);
        let mut found = Vec::new();
        let mut bytes = 0;
        for frame in self.frames.range(from..) {
            bytes += frame.bytes;
            if frame.first >= end || (bytes > bytes_max && !found.is_empty()) {
                break;
            }
            found.push(FrameRef {
                first: frame.first.max(start),
                last: frame.last.min(end - 1),
                ..*frame
            });
        }
        found
    }

    /// Returns the [`FrameRef::position`] of the first frame with an entry above `index`.
    pub(super) fn position_after(&self, index: u64) -> Option<u64> {
        let at = self.frames.partition_point(|frame| frame.last <= index);
        self.frames.get(at).map(|frame| frame.position)
    }
}
