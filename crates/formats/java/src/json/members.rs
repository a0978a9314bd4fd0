//! The members of a JSON object, in source order.

use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::Deref;

use super::tree::Json;

/// Up to this many members, a linear search is faster than hashing.
const MAX_LINEAR_SEARCH_LEN: usize = 16;

type Member<'a> = (Cow<'a, str>, Json<'a>);

/// An object's members. A duplicate name keeps its first position and its last value.
#[derive(Clone, Debug, Default)]
pub struct Members<'a> {
    list: Vec<Member<'a>>,
    /// An index from name to position, built only for large objects.
    #[expect(
        clippy::box_collection,
        reason = "without the box, every value would be more than twice as large"
    )]
    places: Option<Box<HashMap<Cow<'a, str>, usize>>>,
}

impl<'a> Members<'a> {
    /// Keeps duplicate names. Lookups then search linearly from the end.
    pub(super) fn with_duplicates(list: Vec<Member<'a>>) -> Members<'a> {
        Members { list, places: None }
    }

    #[inline]
    fn place(&self, name: &str) -> Option<usize> {
        match &self.places {
            Some(places) => places.get(name).copied(),
            None => self.list.iter().rposition(|(own, _)| own == name),
        }
    }

    /// Returns the index, name and value of a member.
    #[inline]
    pub fn get_full(&self, name: &str) -> Option<(usize, &str, &Json<'a>)> {
        self.place(name)
            .map(|place| (place, &*self.list[place].0, &self.list[place].1))
    }

    #[inline]
    pub fn get(&self, name: &str) -> Option<&Json<'a>> {
        self.place(name).map(|place| &self.list[place].1)
    }

    pub fn get_mut(&mut self, name: &str) -> Option<&mut Json<'a>> {
        self.place(name).map(|place| &mut self.list[place].1)
    }

    pub fn contains_key(&self, name: &str) -> bool {
        self.place(name).is_some()
    }

    pub fn keys(&self) -> impl ExactSizeIterator<Item = &str> {
        self.list.iter().map(|(name, _)| &**name)
    }

    pub fn values(&self) -> impl ExactSizeIterator<Item = &Json<'a>> {
        self.list.iter().map(|(_, value)| value)
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut Json<'a>> {
        self.list.iter_mut().map(|(_, value)| value)
    }

    /// Lets `change` modify the member list, and then merges members with duplicate names.
    pub fn edit(&mut self, change: impl FnOnce(&mut Vec<Member<'a>>)) {
        change(&mut self.list);
        self.merge_duplicates();
    }

    pub fn merge_duplicates(&mut self) {
        *self = std::mem::take(&mut self.list).into();
    }

    /// Sorts by name as Java does, which compares UTF-16 units.
    pub fn sort(&mut self) {
        self.edit(|list| {
            list.sort_by(|(one, _), (other, _)| crate::string::compare_text(one, other))
        });
    }
}

impl<'a> From<Vec<Member<'a>>> for Members<'a> {
    fn from(mut list: Vec<Member<'a>>) -> Members<'a> {
        let mut places = (list.len() > MAX_LINEAR_SEARCH_LEN)
            .then(|| Box::new(HashMap::with_capacity(list.len())));
        // Deduplicate in place. `list[..distinct]` has the names seen so far, each at its first
        // position and with its last value.
        let mut distinct = 0;
        for index in 0..list.len() {
            let name = &list[index].0;
            let place = match &mut places {
                Some(places) => *places.entry(name.clone()).or_insert(distinct),
                None => list[..distinct]
                    .iter()
                    .position(|(own, _)| own == name)
                    .unwrap_or(distinct),
            };
            if place != index {
                list.swap(place, index);
            }
            distinct += usize::from(place == distinct);
        }
        list.truncate(distinct);
        Members { list, places }
    }
}

impl<'a> FromIterator<Member<'a>> for Members<'a> {
    fn from_iter<I: IntoIterator<Item = Member<'a>>>(members: I) -> Members<'a> {
        Vec::from_iter(members).into()
    }
}

impl<'a> Deref for Members<'a> {
    type Target = [Member<'a>];

    fn deref(&self) -> &[Member<'a>] {
        &self.list
    }
}

impl<'a> IntoIterator for Members<'a> {
    type Item = Member<'a>;
    type IntoIter = std::vec::IntoIter<Member<'a>>;

    fn into_iter(self) -> Self::IntoIter {
        self.list.into_iter()
    }
}

impl<'m, 'a> IntoIterator for &'m Members<'a> {
    type Item = &'m Member<'a>;
    type IntoIter = std::slice::Iter<'m, Member<'a>>;

    fn into_iter(self) -> Self::IntoIter {
        self.list.iter()
    }
}

/// Ignores member order, like Jackson.
impl PartialEq for Members<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.keys().all(|name| self.get(name) == other.get(name))
    }
}
