//! A persistent ordered tree that stores a map's entries. It shares nodes with previous snapshots, and its nodes
//! allocate no spare capacity.

use std::{fmt, mem, slice, sync::Arc};

use bytes::Bytes;

use crate::Versioned;

/// Maximum number of entries in a leaf or children in a branch. A write copies every node on its path that is shared
/// with a snapshot.
const WIDTH: usize = 24;

type Entry = (Bytes, Versioned);

/// A map's entries in key order. Clones are cheap and independent.
#[derive(Clone, Default)]
pub(crate) struct MapEntries {
    root: Arc<Node>,
    len: usize,
}

#[derive(Clone)]
enum Node {
    Leaf(Vec<Entry>),
    Branch(Branch),
}

#[derive(Clone)]
struct Branch {
    /// The child with the smallest keys.
    first: Arc<Node>,
    /// The remaining children, in key order.
    others: Vec<Child>,
}

#[derive(Clone)]
struct Child {
    /// The lower bound for the keys in this child's subtree. It is greater than every key in the preceding sibling.
    from: Box<[u8]>,
    node: Arc<Node>,
}

impl MapEntries {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&Versioned> {
        let mut node = &self.root;
        loop {
            match &**node {
                Node::Branch(branch) => node = branch.child(key),
                Node::Leaf(entries) => {
                    let at = position(entries, key).ok()?;
                    return entries.get(at).map(|(_, value)| value);
                }
            }
        }
    }

    /// Sets a key's value and returns the previous value. The stored key is replaced too, so that the old key's memory
    /// is released.
    pub(crate) fn insert(&mut self, key: Bytes, value: Versioned) -> Option<Versioned> {
        let (previous, split) = insert(&mut self.root, (key, value));
        if let Some(right) = split {
            let first = mem::take(&mut self.root);
            let others = vec![right];
            self.root = Arc::new(Node::Branch(Branch { first, others }));
        }
        if previous.is_none() {
            self.len += 1;
        }
        previous
    }

    /// Removes a key and returns its value.
    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<Versioned> {
        // Check that the key exists first, so that removing a missing key does not copy any tree nodes that are shared
        // with a snapshot.
        self.get(key)?;
        let removed = remove(&mut self.root, key);
        self.len -= usize::from(removed.is_some());
        while let Node::Branch(Branch { first, others }) = &*self.root
            && others.is_empty()
        {
            self.root = first.clone();
        }
        removed
    }

    /// Iterates over the entries in key order.
    pub(crate) fn iter(&self) -> Iter<'_> {
        Iter { entries: slice::Iter::default(), later: vec![&*self.root] }
    }

    /// Iterates in key order over the entries whose keys are greater than `key`.
    pub(crate) fn iter_after(&self, key: &[u8]) -> Iter<'_> {
        let mut later = Vec::new();
        let mut node = &*self.root;
        loop {
            match node {
                Node::Branch(branch) => {
                    let others = branch.others.iter().skip(branch.index(key).map_or(0, |at| at + 1));
                    later.extend(others.rev().map(|child| &*child.node));
                    node = branch.child(key);
                }
                Node::Leaf(entries) => {
                    let at = position(entries, key).map_or_else(|at| at, |at| at + 1);
                    let entries = entries.get(at..).unwrap_or_default().iter();
                    return Iter { entries, later };
                }
            }
        }
    }
}

impl Default for Node {
    fn default() -> Self {
        Self::Leaf(Vec::new())
    }
}

impl Node {
    fn is_empty(&self) -> bool {
        match self {
            Self::Leaf(entries) => entries.is_empty(),
            Self::Branch(Branch { first, others }) => others.is_empty() && first.is_empty(),
        }
    }
}

impl Branch {
    /// Returns the index in `others` of the child that covers `key`, or `None` if the first child covers it.
    fn index(&self, key: &[u8]) -> Option<usize> {
        self.others.partition_point(|child| &*child.from <= key).checked_sub(1)
    }

    fn child(&self, key: &[u8]) -> &Arc<Node> {
        let other = self.index(key).and_then(|at| self.others.get(at));
        other.map_or(&self.first, |child| &child.node)
    }

    fn child_mut(&mut self, key: &[u8]) -> &mut Arc<Node> {
        let Some(at) = self.index(key) else {
            return &mut self.first;
        };
        match self.others.get_mut(at) {
            Some(child) => &mut child.node,
            None => &mut self.first,
        }
    }

    /// Removes the child that covers `key`. A neighbouring child takes over its key range.
    fn remove_child(&mut self, key: &[u8]) {
        match self.index(key) {
            Some(at) => drop(self.others.remove(at)),
            None if self.others.is_empty() => {}
            None => self.first = self.others.remove(0).node,
        }
    }
}

fn position(entries: &[Entry], key: &[u8]) -> Result<usize, usize> {
    entries.binary_search_by(|(own, _)| (**own).cmp(key))
}

/// Inserts an entry into the subtree at `node`. Returns the previous value, and a new right sibling if the node had to
/// split.
fn insert(node: &mut Arc<Node>, entry: Entry) -> (Option<Versioned>, Option<Child>) {
    match Arc::make_mut(node) {
        Node::Leaf(entries) => match position(entries, &entry.0) {
            Ok(at) => {
                let previous = entries.get_mut(at).map(|own| mem::replace(own, entry).1);
                (previous, None)
            }
            Err(at) => {
                let right = insert_at(entries, at, entry);
                let from = right.first().map(|(key, _)| Box::from(&**key));
                let split = from.map(|from| Child { from, node: Arc::new(Node::Leaf(right)) });
                (None, split)
            }
        },
        Node::Branch(branch) => {
            let at = branch.index(&entry.0).map_or(0, |index| index + 1);
            let (previous, split) = insert(branch.child_mut(&entry.0), entry);
            let right = split.map(|child| insert_at(&mut branch.others, at, child));
            let mut right = right.unwrap_or_default().into_iter();
            let split = right.next().map(|Child { from, node }| {
                let others = right.collect();
                Child { from, node: Arc::new(Node::Branch(Branch { first: node, others })) }
            });
            (previous, split)
        }
    }
}

/// Inserts an item into a node's list. If the node overflows, splits it and returns the items for its new right
/// sibling.
fn insert_at<T>(items: &mut Vec<T>, at: usize, item: T) -> Vec<T> {
    items.reserve_exact(1);
    items.insert(at, item);
    if items.len() <= WIDTH {
        return Vec::new();
    }
    // Keys are often inserted in ascending order. In that case, split at the end so that the left node stays full.
    let is_last = at + 1 == items.len();
    let right = items.split_off(if is_last { at } else { items.len() / 2 });
    items.shrink_to_fit();
    right
}

fn remove(node: &mut Arc<Node>, key: &[u8]) -> Option<Versioned> {
    match Arc::make_mut(node) {
        Node::Leaf(entries) => {
            let at = position(entries, key).ok()?;
            let (_, value) = entries.remove(at);
            entries.shrink_to_fit();
            Some(value)
        }
        Node::Branch(branch) => {
            let child = branch.child_mut(key);
            let removed = remove(child, key);
            if child.is_empty() {
                branch.remove_child(key);
            }
            removed
        }
    }
}

/// An iterator over a map's entries in key order.
pub(crate) struct Iter<'a> {
    entries: slice::Iter<'a, Entry>,
    /// A stack of the nodes still to visit after the current leaf.
    later: Vec<&'a Node>,
}

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a Bytes, &'a Versioned);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.entries.next() {
                return Some((key, value));
            }
            match self.later.pop()? {
                Node::Leaf(entries) => self.entries = entries.iter(),
                Node::Branch(Branch { first, others }) => {
                    self.later.extend(others.iter().rev().map(|child| &*child.node));
                    self.later.push(first);
                }
            }
        }
    }
}

impl PartialEq for MapEntries {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && (Arc::ptr_eq(&self.root, &other.root) || self.iter().eq(other.iter()))
    }
}

impl Eq for MapEntries {}

impl fmt::Debug for MapEntries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::TxId;

    fn version(seqno: u64) -> Versioned {
        Versioned { value: Bytes::from(seqno.to_string()), written: TxId::new(2, seqno) }
    }

    fn key(number: u16) -> Bytes {
        Bytes::from(number.to_string())
    }

    /// Asserts that all leaves are at the same depth and that no node is oversized or has spare capacity. Returns the
    /// depth.
    fn check(node: &Node) -> usize {
        match node {
            Node::Leaf(entries) => {
                assert!(entries.len() <= WIDTH && entries.capacity() == entries.len());
                0
            }
            Node::Branch(Branch { first, others }) => {
                assert!(others.len() <= WIDTH);
                let depth = check(first);
                assert!(others.iter().all(|child| check(&child.node) == depth && !child.node.is_empty()));
                depth + 1
            }
        }
    }

    fn collect_entries(entries: &MapEntries) -> Vec<(Bytes, Versioned)> {
        entries.iter().map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        /// Uses long monotonic runs of keys, like those that counters produce, so that nodes split at their ends.
        #[test]
        fn entries_behave_like_btree_map(
            series in prop::collection::vec((any::<bool>(), any::<u16>(), 0..800u16, -2..3i16), 1..12),
        ) {
            let mut entries = MapEntries::default();
            let mut model = BTreeMap::new();
            let mut snapshots = Vec::new();
            let mut seqno = 0;
            for (removes, start, count, step) in series {
                snapshots.push((entries.clone(), model.clone()));
                let mut number = start % 2000;
                for _ in 0..count {
                    number = number.wrapping_add_signed(step) % 2000;
                    seqno += 1;
                    let (found, expected) = if removes {
                        (entries.remove(&key(number)), model.remove(&key(number)))
                    } else {
                        (entries.insert(key(number), version(seqno)), model.insert(key(number), version(seqno)))
                    };
                    prop_assert_eq!(found, expected);
                }
                check(&entries.root);
            }
            snapshots.push((entries, model));
            for (entries, model) in snapshots {
                prop_assert_eq!((entries.len(), entries.is_empty()), (model.len(), model.is_empty()));
                for number in 0..2000 {
                    prop_assert_eq!(entries.get(&key(number)), model.get(&key(number)));
                }
                prop_assert_eq!(collect_entries(&entries), model.into_iter().collect::<Vec<_>>());
            }
        }
    }

    #[test]
    fn equality_is_independent_of_insertion_order() {
        let (mut up, mut down) = (MapEntries::default(), MapEntries::default());
        for number in 0..200 {
            up.insert(key(number), version(number.into()));
            down.insert(key(199 - number), version((199 - number).into()));
        }
        assert_eq!(up, down);
        down.insert(key(7), version(500));
        assert_ne!(up, down);
        up.remove(&key(7));
        assert_ne!(up, down);
    }
}
