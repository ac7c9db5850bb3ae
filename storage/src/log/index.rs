//! An index from entries to the frames on disk that hold them.

use std::collections::VecDeque;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FrameRef {
    /// The index of the frame's first entry that has not been purged.
    pub(super) first: u64,
    /// The index of the frame's last entry that has not been truncated.
    pub(super) last: u64,
    pub(super) segment: u64,
    /// The position in the segment, in bytes.
    pub(super) offset: u64,
    /// The frame's size on disk, in bytes.
    pub(super) bytes: usize,
    /// The frame's sequence number. It is checked whenever the frame is read.
    pub(super) sequence: u64,
    /// Total bytes of all frames written before this frame.
    pub(super) position: u64,
}

/// The range of log indexes that one write batch truncates, and the range that it appends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Effect {
    /// The lowest log index that the batch truncates, if it truncates the log.
    pub(super) cut: Option<u64>,
    /// The first and last index that the batch appends, excluding entries that it also removes.
    pub(super) range: Option<(u64, u64)>,
}

impl Effect {
    pub(super) fn append(&mut self, index: u64) {
        self.range = Some((self.range.map_or(index, |(first, _)| first), index));
    }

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

#[derive(Debug, Default)]
pub(super) struct FrameIndex {
    frames: VecDeque<FrameRef>,
}

impl FrameIndex {
    /// Adds a written frame to the index, and applies the frame's truncation from `effect`.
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
