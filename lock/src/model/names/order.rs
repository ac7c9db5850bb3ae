//! The lexicographic order of names.

use std::cmp::Ordering;

const WORD_BYTES: usize = size_of::<u128>();

/// Returns the same as `one.cmp(other)`.
///
/// The packages are linked with musl, whose `memcmp` compares one byte at a time. With it, a tenant
/// whose keys share a long prefix can delay the other tenants by more than a second.
#[inline]
pub(super) fn compare(one: &str, other: &str) -> Ordering {
    if cfg!(target_env = "musl") {
        compare_by_words(one.as_bytes(), other.as_bytes())
    } else {
        one.cmp(other)
    }
}

fn compare_by_words(one: &[u8], other: &[u8]) -> Ordering {
    let equal_words = words(one).zip(words(other)).take_while(|(a, b)| a == b);
    let start = equal_words.count() * WORD_BYTES;
    one[start..].cmp(&other[start..])
}

/// Returns integers, because a comparison of arrays may call `memcmp` too.
fn words(bytes: &[u8]) -> impl Iterator<Item = u128> {
    let (words, _) = bytes.as_chunks::<WORD_BYTES>();
    words.iter().copied().map(u128::from_ne_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nodes of one cluster may be built for different targets, and must agree on the order.
    #[test]
    fn words_give_the_order_of_bytes() {
        let mut names = Vec::new();
        for prefix_len in 0..=3 * WORD_BYTES {
            for middle in ["", "az", "za", "é"] {
                let name = "k".repeat(prefix_len) + middle;
                names.push(name.clone() + &"k".repeat(2 * WORD_BYTES));
                names.push(name);
            }
        }
        for one in &names {
            for other in &names {
                let order = compare_by_words(one.as_bytes(), other.as_bytes());
                assert_eq!(order, one.cmp(other), "{one} and {other}");
            }
        }
    }
}
