//! Finds dependency cycles between the files of a crate. In a cycle, a file uses a name from another file that depends
//! on it in turn, directly or indirectly. Such files cannot be read, tested or moved one at a time.
//!
//! A module is made up of its descendants, so it can use them, and they can use it. A cycle is therefore accepted if it
//! passes through a module that contains all its other files. Every other cycle ties sibling modules together, and is
//! reported even if some of its steps lead from a parent to a child.
//!
//! A re-exported name is attributed to the file that defines it. Tests are ignored. Method calls are not followed,
//! because the source text alone does not reveal the receiver's type.

use std::collections::{BTreeMap, BTreeSet};

const MAX_REEXPORTS: usize = 8;

/// A module's path from the crate root. The root module has an empty path.
type Module = Vec<String>;

/// The modules whose names each module uses.
type Dependencies<'a> = BTreeMap<&'a Module, BTreeSet<Module>>;

/// The names that a source file defines, imports and refers to.
#[derive(Default)]
struct NamedFile {
    defined: BTreeSet<String>,
    imports: Vec<Import>,
    /// Paths that appear outside `use` items.
    paths: Vec<Vec<String>>,
    /// All identifiers and keywords that appear outside `use` items.
    words: BTreeSet<String>,
}

/// One name imported by a `use` item. The name is `*` for a glob import.
struct Import {
    path: Vec<String>,
    name: String,
    is_public: bool,
}

/// Returns a crate's dependency cycles, each as a sorted list of files. `files` maps each path relative to `src` to the
/// file's source code.
pub(crate) fn find(files: &BTreeMap<String, String>) -> Vec<Vec<String>> {
    let names: BTreeMap<Module, &String> = files.keys().map(|file| (module_of(file), file)).collect();
    let modules: BTreeMap<Module, NamedFile> =
        files.iter().map(|(file, text)| (module_of(file), NamedFile::read(text))).collect();
    let used: Dependencies<'_> = modules.iter().map(|(module, file)| (module, uses(&modules, module, file))).collect();
    let parents: BTreeSet<&[String]> =
        modules.keys().flat_map(|module| (0..module.len()).filter_map(|depth| module.get(..depth))).collect();
    let file_names = |circle: BTreeSet<&Module>| {
        let files = circle.into_iter().filter_map(|module| names.get(module));
        let mut files: Vec<String> = files.map(|file| (*file).clone()).collect();
        files.sort();
        files
    };
    parents.into_iter().flat_map(|parent| cycles_between_children(&used, parent)).map(file_names).collect()
}

/// Returns the cycles among the descendants of `parent` that involve the subtrees of at least two of its children.
fn cycles_between_children<'a>(used: &'a Dependencies<'_>, parent: &[String]) -> BTreeSet<BTreeSet<&'a Module>> {
    let descendants = used.keys().copied().filter(|module| is_below(module, parent));
    let reached: BTreeMap<&Module, BTreeSet<&Module>> =
        descendants.map(|module| (module, reachable(used, module, parent))).collect();
    let mut circles = BTreeSet::new();
    for (module, others) in &reached {
        let leads_back = |other: &&Module| reached.get(*other).is_some_and(|back| back.contains(module));
        let circle: BTreeSet<&Module> = others.iter().copied().filter(leads_back).collect();
        let child = module.get(parent.len());
        if circle.iter().any(|other| other.get(parent.len()) != child) {
            circles.insert(circle);
        }
    }
    circles
}

fn is_below(module: &[String], parent: &[String]) -> bool {
    module.len() > parent.len() && module.starts_with(parent)
}

/// Returns the module that a file defines. Both `a/b.rs` and `a/b/mod.rs` define `a::b`.
fn module_of(file: &str) -> Module {
    let mut module: Module = file.trim_end_matches(".rs").split('/').map(str::to_owned).collect();
    let is_of_folder = module.last().is_some_and(|last| last == "mod");
    let is_root = module.len() == 1 && module.first().is_some_and(|only| only == "lib" || only == "main");
    if is_of_folder || is_root {
        module.pop();
    }
    module
}

/// Returns the modules that `from` depends on, directly or transitively, without leaving the descendants of `parent`.
fn reachable<'a>(used: &'a Dependencies<'_>, from: &Module, parent: &[String]) -> BTreeSet<&'a Module> {
    let mut found = BTreeSet::new();
    let mut open: Vec<&Module> = used.get(from).into_iter().flatten().collect();
    while let Some(next) = open.pop() {
        if is_below(next, parent) && found.insert(next) {
            open.extend(used.get(next).into_iter().flatten());
        }
    }
    found
}

/// Returns the modules whose names a file uses, excluding the file's own module.
fn uses(modules: &BTreeMap<Module, NamedFile>, module: &Module, file: &NamedFile) -> BTreeSet<Module> {
    let imported = file
        .imports
        .iter()
        .filter(|import| !import.is_public || file.words.contains(&import.name))
        .map(|import| &import.path);
    let mut used: BTreeSet<Module> =
        imported.chain(&file.paths).filter_map(|path| defining_module(modules, module, path, MAX_REEXPORTS)).collect();
    used.remove(module);
    used
}

/// Resolves `path` from the module `from`, and returns the module that defines its last segment. Returns `None` for
/// names from other crates. Also returns `None` if the path refers to a module, because that module's items appear in
/// other paths.
fn defining_module(
    modules: &BTreeMap<Module, NamedFile>,
    from: &Module,
    path: &[String],
    depth: usize,
) -> Option<Module> {
    let mut at = from.clone();
    let mut rest = path;
    let first = path.first()?;
    match first.as_str() {
        "crate" => {
            at.clear();
            rest = path.get(1..)?;
        }
        "self" => rest = path.get(1..)?,
        "super" => {
            while rest.first().is_some_and(|word| word == "super") {
                at.pop()?;
                rest = rest.get(1..)?;
            }
        }
        _ => {}
    }
    let is_relative = rest.len() == path.len();
    while let Some(name) = rest.first() {
        let mut child = at.clone();
        child.push(name.clone());
        if modules.contains_key(&child) {
            at = child;
            rest = rest.get(1..)?;
            continue;
        }
        let file = modules.get(&at)?;
        if name == "*" || file.defined.contains(name) {
            return Some(at);
        }
        let depth = depth.checked_sub(1)?;
        if let Some(import) = file.imports.iter().find(|import| import.name == *name) {
            if import.path == path && at == *from {
                return None;
            }
            let full: Vec<String> = import.path.iter().chain(rest.get(1..)?).cloned().collect();
            return defining_module(modules, &at, &full, depth);
        }
        let all = file.imports.iter().filter(|import| import.name == "*");
        let found = all
            .filter_map(|import| {
                let folder = import.path.split_last()?.1;
                let full: Vec<String> = folder.iter().chain(rest).cloned().collect();
                defining_module(modules, &at, &full, depth)
            })
            .next();
        // A name that the file neither defines nor imports comes from another crate or is generated by a macro.
        return found.or_else(|| (!is_relative).then_some(at));
    }
    None
}

impl NamedFile {
    fn read(text: &str) -> Self {
        let tokens = without_tests(&tokens(text));
        let mut file = Self::default();
        let mut at = 0;
        while let Some(token) = tokens.get(at) {
            let word = |index: usize| tokens.get(index).map_or("", String::as_str);
            match token.as_str() {
                // `use<…>` is a capture list, not an import.
                "use" if word(at + 1) != "<" => {
                    let before = at.checked_sub(1).map_or("", word);
                    let is_public = before == "pub" || before == ")";
                    at = file.read_import(&tokens, at + 1, &[], is_public);
                }
                "fn" | "struct" | "enum" | "trait" | "type" | "const" | "static" | "union" => {
                    file.defined.insert(word(at + 1).to_owned());
                    at += 1;
                }
                "macro_rules" => {
                    file.defined.insert(word(at + 2).to_owned());
                    at += 1;
                }
                name if is_word(name) => {
                    let mut path = vec![name.to_owned()];
                    while word(at + 1) == "::" && is_word(word(at + 2)) {
                        path.push(word(at + 2).to_owned());
                        at += 2;
                    }
                    file.words.extend(path.iter().cloned());
                    if path.len() > 1 {
                        file.paths.push(path);
                    }
                    at += 1;
                }
                _ => at += 1,
            }
        }
        file
    }

    /// Parses the `use` tree that starts at token `at`, and returns the position after it.
    fn read_import(&mut self, tokens: &[String], mut at: usize, prefix: &[String], is_public: bool) -> usize {
        let mut path = prefix.to_vec();
        while let Some(token) = tokens.get(at) {
            at += 1;
            match token.as_str() {
                "::" => {}
                "{" => {
                    while tokens.get(at).is_some_and(|token| token != "}") {
                        at = self.read_import(tokens, at, &path, is_public);
                        at += usize::from(tokens.get(at).is_some_and(|token| token == ","));
                    }
                    return at + 1;
                }
                "as" => {
                    let name = tokens.get(at).cloned().unwrap_or_default();
                    self.imports.push(Import { path, name, is_public });
                    return at + 1;
                }
                "," | "}" | ";" => {
                    at -= 1;
                    break;
                }
                word => path.push(word.to_owned()),
            }
        }
        // `a::{self}` imports `a`.
        if path.len() > 1 && path.last().is_some_and(|last| last == "self") {
            path.pop();
        }
        if let Some(name) = path.last().cloned() {
            self.imports.push(Import { path, name, is_public });
        }
        at
    }
}

fn is_word(token: &str) -> bool {
    token.starts_with(|first: char| first.is_alphabetic() || first == '_')
}

/// Returns the tokens with all `#[cfg(test)]` items removed.
fn without_tests(tokens: &[String]) -> Vec<String> {
    let mut kept = Vec::new();
    let mut at = 0;
    while let Some(token) = tokens.get(at) {
        let begins = ["#", "[", "cfg", "(", "test", ")", "]"];
        if !tokens.iter().skip(at).take(begins.len()).eq(begins.iter()) {
            kept.push(token.clone());
            at += 1;
            continue;
        }
        at += begins.len();
        let mut depth = 0;
        while let Some(token) = tokens.get(at) {
            at += 1;
            match token.as_str() {
                "{" | "(" | "[" => depth += 1,
                ")" | "]" => depth -= 1,
                "}" => {
                    depth -= 1;
                    if depth == 0 {
                        break;
                    }
                }
                ";" | "," if depth == 0 => break,
                _ => {}
            }
        }
    }
    kept
}

/// Splits source code into identifiers, `::` and single punctuation characters, skipping comments and literals.
fn tokens(text: &str) -> Vec<String> {
    let letters: Vec<char> = text.chars().collect();
    let letter = |index: usize| letters.get(index).copied().unwrap_or('\0');
    let mut found = Vec::new();
    let mut at = 0;
    while at < letters.len() {
        let first = letter(at);
        if first == '/' && letter(at + 1) == '/' {
            while at < letters.len() && letter(at) != '\n' {
                at += 1;
            }
        } else if let Some(end) = end_of_raw_string(&letters, at) {
            at = end;
        } else if first == '"' {
            at += 1;
            while at < letters.len() && letter(at) != '"' {
                at += if letter(at) == '\\' { 2 } else { 1 };
            }
            at += 1;
        } else if first == '\'' && (letter(at + 1) == '\\' || letter(at + 2) == '\'') {
            // This is a character literal, not a lifetime.
            at += if letter(at + 1) == '\\' { 3 } else { 2 };
            while at < letters.len() && letter(at) != '\'' {
                at += 1;
            }
            at += 1;
        } else if first.is_alphanumeric() || first == '_' {
            let start = at;
            while letter(at).is_alphanumeric() || letter(at) == '_' {
                at += 1;
            }
            found.push(letters.get(start..at).unwrap_or_default().iter().collect());
        } else if first == ':' && letter(at + 1) == ':' {
            found.push("::".to_owned());
            at += 2;
        } else {
            if !first.is_whitespace() {
                found.push(first.to_string());
            }
            at += 1;
        }
    }
    found
}

/// If a raw string literal such as `r#"…"#` begins at `start`, returns the position after it.
fn end_of_raw_string(letters: &[char], start: usize) -> Option<usize> {
    let letter = |index: usize| letters.get(index).copied().unwrap_or('\0');
    let is_in_word = start > 0 && (letter(start - 1).is_alphanumeric() || letter(start - 1) == '_');
    let marker = start + usize::from(letter(start) == 'b');
    if is_in_word || letter(marker) != 'r' {
        return None;
    }
    let mut at = marker + 1;
    while letter(at) == '#' {
        at += 1;
    }
    let hashes = at - marker - 1;
    if letter(at) != '"' {
        return None;
    }
    at += 1;
    while at < letters.len() {
        if letter(at) == '"' && (1..=hashes).all(|step| letter(at + step) == '#') {
            return Some(at + 1 + hashes);
        }
        at += 1;
    }
    Some(at)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn circles(files: &[(&str, &str)]) -> Vec<Vec<String>> {
        let texts = files.iter().map(|(file, text)| ((*file).to_owned(), (*text).to_owned()));
        find(&texts.collect())
    }

    #[test]
    fn cycle_through_third_file_is_detected() {
        let a = ("a.rs", "use crate::b::B; pub struct A;");
        let b = ("b.rs", "use crate::{c, d::D}; pub struct B(D); fn f() { c::g() }");
        let c = ("c.rs", "pub fn g() -> super::a::A { super::a::A }");
        let d = ("d.rs", "pub struct D;");
        assert_eq!(circles(&[a, b, c, d]), [["a.rs", "b.rs", "c.rs"]]);
        assert!(circles(&[a, b, d]).is_empty());
    }

    #[test]
    fn parent_and_child_modules_do_not_form_cycle() {
        let parent = ("p.rs", "mod child; pub use child::Child; pub struct P; fn f() { child::run() }");
        let child = ("p/child.rs", "use super::P; pub struct Child(P); pub fn run() {}");
        let root = ("lib.rs", "mod p; mod user; pub use p::Child;");
        assert!(circles(&[parent, child, root]).is_empty());
        // `user` depends on a child of `p`. That only becomes a cycle once `p` also depends on `user`.
        let user = ("user.rs", "pub struct User(crate::Child);");
        assert!(circles(&[parent, child, root, user]).is_empty());
        let again = ("p.rs", "mod child; pub use child::Child; pub struct P(crate::user::User);");
        assert_eq!(circles(&[again, child, root, user]), [["p.rs", "p/child.rs", "user.rs"]]);
    }

    #[test]
    fn cycle_through_parent_to_child_step_is_detected() {
        let parent = ("p.rs", "mod child; pub struct P; fn f() { child::run() }");
        let child = ("p/child.rs", "pub fn run() { crate::q::run() }");
        let sibling = ("q.rs", "pub fn run() -> crate::p::P { crate::p::P }");
        assert_eq!(circles(&[parent, child, sibling]), [["p.rs", "p/child.rs", "q.rs"]]);
    }

    #[test]
    fn common_parent_neither_forms_nor_hides_cycle_between_children() {
        let parent = ("p.rs", "mod a; mod b; pub struct P(a::A, b::B);");
        let a = ("p/a.rs", "pub struct A(super::P, super::b::B);");
        assert!(circles(&[parent, a, ("p/b.rs", "pub struct B(super::P);")]).is_empty());
        let b = ("p/b.rs", "pub struct B(super::P, super::a::A);");
        assert_eq!(circles(&[parent, a, b]), [["p/a.rs", "p/b.rs"]]);
    }

    #[test]
    fn tests_comments_and_strings_create_no_dependencies() {
        let a = ("a.rs", "use crate::b::B; pub struct A;");
        for b in [
            "pub struct B; #[cfg(test)] mod tests { use crate::a::A; }",
            "pub struct B; // crate::a::A",
            "pub struct B; const T: &str = \"\\\" crate::a::A\"; const C: char = '\"';",
            "pub struct B; const T: &str = r#\"\" crate::a::A\"#;",
        ] {
            assert!(circles(&[a, ("b.rs", b)]).is_empty(), "{b}");
        }
        assert_eq!(circles(&[a, ("b.rs", "pub struct B(crate::a::A);")]).len(), 1);
    }

    #[test]
    fn capture_list_is_not_read_as_import() {
        let file = super::NamedFile::read("fn numbers() -> impl Iterator + use<> { let end = 1; 0..end }");
        assert!(file.imports.is_empty());
    }
}
