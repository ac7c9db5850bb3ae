//! A list that is cheap to clone at any length.

use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Serialize};
use triomphe::Arc;

/// A `Vec` that switches to copy-on-write storage when it is modified while it has several items.
/// Most instances have at most one item, and so avoid the extra allocation of an `Arc`.
#[derive(Debug, Clone, Deserialize)]
#[serde(from = "Vec<T>")]
pub(crate) enum CowVec<T> {
    Short(Vec<T>),
    Shared(Arc<Vec<T>>),
}

impl<T> From<Vec<T>> for CowVec<T> {
    #[inline]
    fn from(items: Vec<T>) -> Self {
        if items.len() > 1 {
            Self::Shared(Arc::new(items))
        } else {
            Self::Short(items)
        }
    }
}

impl<T> Deref for CowVec<T> {
    type Target = Vec<T>;

    #[inline]
    fn deref(&self) -> &Vec<T> {
        match self {
            Self::Short(items) => items,
            Self::Shared(items) => items,
        }
    }
}

impl<T: Clone> DerefMut for CowVec<T> {
    fn deref_mut(&mut self) -> &mut Vec<T> {
        if let Self::Short(items) = self {
            *self = std::mem::take(items).into();
        }
        match self {
            Self::Short(items) => items,
            Self::Shared(items) => Arc::make_mut(items),
        }
    }
}

impl<'a, T> IntoIterator for &'a CowVec<T> {
    type Item = &'a T;
    type IntoIter = std::slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<T: PartialEq> PartialEq for CowVec<T> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl<T: Eq> Eq for CowVec<T> {}

impl<T: Serialize> Serialize for CowVec<T> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (**self).serialize(serializer)
    }
}
