//! The numbers of clauses that a word processor counts itself, which are no part of its text (ISO/IEC 29500-1 section 17.9).

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    rc::Rc,
};

use roxmltree::Node;

use super::{
    attribute,
    forms::Form,
    is, named, parse,
    styles::{Styles, switch},
    value,
};

/// Levels of a list.
const LEVELS: usize = 9;

/// A level of a list.
#[derive(Debug, Clone)]
struct Level {
    /// The first number.
    start: u32,
    form: Form,
    /// The text with places for numbers, such as `%1.%2`.
    text: String,
    /// What stands between number and words.
    gap: &'static str,
    /// Whether the numbers of the levels above stand in digits here.
    is_legal: bool,
    /// The deepest level above at which this one begins anew, counted from 1; `None` for all of them.
    restart: Option<usize>,
    /// The style whose paragraphs have this level.
    style: Option<String>,
}

impl Default for Level {
    fn default() -> Self {
        Self {
            start: 1,
            form: Form::default(),
            text: String::new(),
            gap: " ",
            is_legal: false,
            restart: None,
            style: None,
        }
    }
}

impl Level {
    /// Reads a level, which can change an earlier definition in some points.
    fn read(node: Node<'_, '_>, earlier: Option<&Self>) -> Self {
        let number = |name: &str| value(node, name).and_then(|number| number.parse::<u32>().ok());
        let restart = number("lvlRestart").and_then(|at| usize::try_from(at).ok());
        // Word takes where a level begins anew from its first definition ([MS-OI29500], `lvlRestart`).
        let restart = earlier.map_or(restart, |earlier| earlier.restart);
        let earlier = earlier.cloned().unwrap_or_default();
        let gap = value(node, "suff").map(|gap| if gap == "nothing" { "" } else { " " });
        Self {
            start: number("start").unwrap_or(earlier.start),
            form: form_of(node).unwrap_or(earlier.form),
            text: value(node, "lvlText").map_or(earlier.text, str::to_owned),
            gap: gap.unwrap_or(earlier.gap),
            is_legal: switch(node, "isLgl").unwrap_or(earlier.is_legal),
            restart,
            style: value(node, "pStyle").map(str::to_owned).or(earlier.style),
        }
    }

    /// Returns whether this level begins anew after a paragraph of a higher one.
    fn restarts_after(&self, higher: usize) -> bool {
        self.restart.is_none_or(|deepest| higher < deepest)
    }
}

/// Returns the form of the numbers of a level. Newer forms have an older one beside them, for older word processors.
fn form_of(level: Node<'_, '_>) -> Option<Form> {
    let is_old = |node: &Node<'_, '_>| node.ancestors().any(|node| is(node, "Fallback"));
    let mut forms = named(level.descendants(), "numFmt");
    let form = forms.find(|node| !is_old(node))?;
    Some(Form {
        name: attribute(form, "val")?.to_owned(),
        pattern: attribute(form, "format").unwrap_or_default().to_owned(),
    })
}

type Levels = [Option<Rc<Level>>; LEVELS];

/// A list that paragraphs name.
#[derive(Debug, Default)]
struct NumberedList {
    /// Its definition. Lists with the same one are counted together.
    definition: String,
    levels: Levels,
    /// Numbers with which levels begin anew at their first paragraph in this list.
    restarts: [Option<u32>; LEVELS],
}

/// The lists of a document.
#[derive(Debug, Default)]
pub(super) struct Lists(HashMap<String, NumberedList>);

/// A definition of lists.
#[derive(Default)]
struct Definition {
    levels: Levels,
    /// The style of lists whose definition this one repeats.
    linked: Option<String>,
}

impl Lists {
    /// Reads the definitions. Damaged ones leave paragraphs without numbers.
    pub(super) fn read(numbering: &str, styles: &Styles) -> Self {
        let Some(document) = parse(numbering) else {
            return Self::default();
        };
        let mut definitions: HashMap<&str, Definition> = HashMap::new();
        for node in named(document.descendants(), "abstractNum") {
            let mut definition = Definition {
                linked: value(node, "numStyleLink").map(str::to_owned),
                ..Definition::default()
            };
            change_levels(node, &mut definition.levels);
            definitions.insert(attribute(node, "abstractNumId").unwrap_or_default(), definition);
        }
        let lists: Vec<_> = named(document.descendants(), "num")
            .filter_map(|list| Some((attribute(list, "numId")?, list)))
            .collect();
        let definition_of: HashMap<&str, &str> = lists
            .iter()
            .filter_map(|(id, list)| Some((*id, value(*list, "abstractNumId")?)))
            .collect();
        let levels_of = |definition: &str| {
            let definition = definitions.get(definition)?;
            let linked = definition.linked.as_deref().and_then(|style| styles.list(Some(style)));
            let linked = linked.and_then(|list| definitions.get(definition_of.get(list)?));
            Some(linked.unwrap_or(definition).levels.clone())
        };
        let read = |(id, node): &(&str, Node<'_, '_>)| {
            let definition = definition_of.get(id).copied().unwrap_or_default();
            let mut list = NumberedList {
                definition: definition.to_owned(),
                levels: levels_of(definition).unwrap_or_default(),
                ..NumberedList::default()
            };
            for change in named(node.children(), "lvlOverride") {
                change_levels(change, &mut list.levels);
                let start = value(change, "startOverride").and_then(|start| start.parse().ok());
                if let Some(restart) = level_of(change).and_then(|at| list.restarts.get_mut(at)) {
                    *restart = start;
                }
            }
            ((*id).to_owned(), list)
        };
        Self(lists.iter().map(read).collect())
    }
}

/// Reads the levels in an element over those that are there.
fn change_levels(node: Node<'_, '_>, levels: &mut Levels) {
    for level in named(node.children(), "lvl") {
        if let Some(known) = level_of(level).and_then(|at| levels.get_mut(at)) {
            *known = Some(Rc::new(Level::read(level, known.as_deref())));
        }
    }
}

/// Returns the level that an element defines.
fn level_of(level: Node<'_, '_>) -> Option<usize> {
    attribute(level, "ilvl")?.parse().ok()
}

/// How far the lists are in one text. Each box, and the notes as a whole, are counted for themselves.
#[derive(Debug, Default)]
pub(super) struct Counters {
    /// The latest number of each level, by definition.
    reached: HashMap<String, [Option<u32>; LEVELS]>,
    /// Lists and levels that have begun anew.
    restarted: HashSet<(String, usize)>,
}

/// What is not sure about the numbers of a document.
#[derive(Debug, Default)]
pub(super) struct Doubts {
    /// Forms that are not known, whose numbers are written in digits.
    pub(super) forms: BTreeSet<String>,
    /// The first number that repeats the one above it in another form, after that one.
    pub(super) mixed: Option<(String, String)>,
}

/// The numbers of paragraphs.
pub(super) struct Numbering<'a> {
    pub(super) lists: &'a Lists,
    pub(super) styles: &'a Styles,
}

impl Numbering<'_> {
    /// Returns the number of the next paragraph with the gap after it; empty for one without a number.
    pub(super) fn next(&self, paragraph: Node<'_, '_>, counters: &mut Counters, doubts: &mut Doubts) -> String {
        let Some((id, list, at)) = self.place(paragraph) else {
            return String::new();
        };
        let Some(level) = list.levels.get(at).and_then(Option::as_deref) else {
            return String::new();
        };
        if level.form.name == "bullet" {
            return "• ".to_owned();
        }
        let begins_anew =
            list.restarts.get(at).is_some_and(Option::is_some) && counters.restarted.insert((id.to_owned(), at));
        let reached = counters.reached.entry(list.definition.clone()).or_default();
        for (other, number) in reached.iter_mut().enumerate() {
            let known = list.levels.get(other).and_then(Option::as_deref);
            let restart = list.restarts.get(other).copied().flatten();
            let start = restart.unwrap_or_else(|| known.map_or(1, |level| level.start));
            *number = match *number {
                Some(number) if other == at && !begins_anew => Some(number.saturating_add(1)),
                number if other < at => number.or(Some(start)),
                number if other > at => number.filter(|_| known.is_some_and(|level| !level.restarts_after(at))),
                _ => Some(start),
            };
        }
        let reached = *reached;
        let text = self.written(list, at, &reached, doubts);
        if text.is_empty() { text } else { text + level.gap }
    }

    /// Returns the list of a paragraph with its id, and the level in it.
    fn place(&self, paragraph: Node<'_, '_>) -> Option<(&str, &NumberedList, usize)> {
        let style = self.styles.of_paragraph(paragraph);
        let own_list = value(paragraph, "pPr/numPr/numId");
        let own_level = value(paragraph, "pPr/numPr/ilvl").and_then(|level| level.parse().ok());
        // List 0 takes away the number of a style.
        let id = own_list.or_else(|| self.styles.list(style)).filter(|id| *id != "0")?;
        let (id, list) = self.lists.0.get_key_value(id)?;
        let is_named = |level: &Option<Rc<Level>>, style: &str| {
            level.as_ref().and_then(|level| level.style.as_deref()) == Some(style)
        };
        let named_by = |style: &str| list.levels.iter().position(|level| is_named(level, style));
        let at = own_level.or_else(|| self.styles.level(style, named_by)).unwrap_or(0);
        // A level that belongs to another style numbers no paragraph that has its list from a style.
        let owner = list.levels.get(at)?.as_ref()?.style.as_deref();
        let is_of_other = owner.is_some_and(|owner| !self.styles.is_based_on(style, owner));
        (own_list.is_some() || own_level.is_some() || !is_of_other).then_some((id.as_str(), list, at))
    }

    /// Writes the number of a level with those of the levels above it.
    fn written(&self, list: &NumberedList, at: usize, reached: &[Option<u32>; LEVELS], doubts: &mut Doubts) -> String {
        let known = |at: usize| list.levels.get(at).and_then(Option::as_deref);
        let Some(level) = known(at) else { return String::new() };
        let mut parts = level.text.split('%');
        let mut text = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let place = part
                .chars()
                .next()
                .and_then(|digit| digit.to_digit(10))
                .filter(|place| *place > 0);
            let Some(above) = place.and_then(|place| usize::try_from(place - 1).ok()) else {
                text.push('%');
                text.push_str(part);
                continue;
            };
            if let (Some(other), true) = (known(above), above <= at) {
                let number = reached.get(above).copied().flatten().unwrap_or_default();
                let is_in_digits = level.is_legal && above < at && !other.form.is_decimal();
                let form = if is_in_digits { &Form::default() } else { &other.form };
                let written = form.write(number, &self.styles.language).unwrap_or_else(|| {
                    doubts.forms.insert(form.name.clone());
                    number.to_string()
                });
                text.push_str(&written);
            }
            text.push_str(part.get(1..).unwrap_or_default());
        }
        let is_mixed = |above: usize| {
            let place = format!("%{}", above + 1);
            let is_other = known(above).is_some_and(|other| !other.form.is_decimal());
            let has_digits =
                |between: usize| known(between).is_some_and(|other| other.is_legal && other.text.contains(&place));
            is_other && level.text.contains(&place) && (above + 1..at).any(has_digits)
        };
        if !level.is_legal && doubts.mixed.is_none() && (0..at).any(is_mixed) {
            let before = self.written(list, at - 1, reached, &mut Doubts::default());
            doubts.mixed = Some((text.clone(), before));
        }
        text
    }
}
