//! Computes the automatic clause numbers of a Word document, which are not stored in its text (ISO/IEC 29500-1 section
//! 17.9).

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    rc::Rc,
};

use roxmltree::Node;

use super::{
    attribute,
    forms::NumberFormat,
    is, named, parse,
    styles::{Styles, switch},
    value,
};

const LEVELS: usize = 9;

#[derive(Debug, Clone)]
struct Level {
    /// The number at which the level starts counting.
    start: u32,
    form: NumberFormat,
    /// Template with placeholders for the numbers, such as `%1.%2`.
    text: String,
    /// Separator between the number and the paragraph text.
    gap: &'static str,
    /// Whether the level uses legal numbering, which shows the numbers of parent levels as decimal digits.
    is_legal: bool,
    /// The deepest parent level (1-based) that restarts this level's numbering, or `None` if every parent level does.
    restart: Option<usize>,
    /// The paragraph style linked to this level.
    style: Option<String>,
}

impl Default for Level {
    fn default() -> Self {
        Self {
            start: 1,
            form: NumberFormat::default(),
            text: String::new(),
            gap: " ",
            is_legal: false,
            restart: None,
            style: None,
        }
    }
}

impl Level {
    /// Parses a level definition, which may override parts of a previous definition.
    fn read(node: Node<'_, '_>, earlier: Option<&Self>) -> Self {
        let number = |name: &str| value(node, name).and_then(|number| number.parse::<u32>().ok());
        let restart = number("lvlRestart").and_then(|at| usize::try_from(at).ok());
        // Word takes the restart setting from a level's first definition ([MS-OI29500], `lvlRestart`).
        let restart = earlier.map_or(restart, |earlier| earlier.restart);
        let earlier = earlier.cloned().unwrap_or_default();
        let gap = value(node, "suff").map(|gap| if gap == "nothing" { "" } else { " " });
        Self {
            start: number("start").unwrap_or(earlier.start),
            form: level_format(node).unwrap_or(earlier.form),
            text: value(node, "lvlText").map_or(earlier.text, str::to_owned),
            gap: gap.unwrap_or(earlier.gap),
            is_legal: switch(node, "isLgl").unwrap_or(earlier.is_legal),
            restart,
            style: value(node, "pStyle").map(str::to_owned).or(earlier.style),
        }
    }

    /// Returns `true` if this level's numbering restarts after a paragraph at the parent level `higher`.
    fn restarts_after(&self, higher: usize) -> bool {
        self.restart.is_none_or(|deepest| higher < deepest)
    }
}

/// Returns a level's number format, ignoring the fallback that accompanies newer formats for older word processors.
fn level_format(level: Node<'_, '_>) -> Option<NumberFormat> {
    let is_old = |node: &Node<'_, '_>| node.ancestors().any(|node| is(node, "Fallback"));
    let mut forms = named(level.descendants(), "numFmt");
    let form = forms.find(|node| !is_old(node))?;
    Some(NumberFormat {
        name: attribute(form, "val")?.to_owned(),
        pattern: attribute(form, "format").unwrap_or_default().to_owned(),
    })
}

type Levels = [Option<Rc<Level>>; LEVELS];

/// A list instance that paragraphs refer to.
#[derive(Debug, Default)]
struct NumberedList {
    /// ID of the list's abstract definition. Lists with the same definition share their counters.
    definition: String,
    levels: Levels,
    /// Start overrides: the number at which each level restarts on its first paragraph in this list.
    restarts: [Option<u32>; LEVELS],
}

/// The lists of a document, keyed by list ID.
#[derive(Debug, Default)]
pub(super) struct Lists(HashMap<String, NumberedList>);

/// An abstract list definition (`abstractNum`).
#[derive(Default)]
struct Definition {
    levels: Levels,
    /// The list style whose definition this definition reuses.
    linked: Option<String>,
}

impl Lists {
    /// Parses the list definitions. Paragraphs whose definition is malformed are left unnumbered.
    pub(super) fn read(numbering: &str, styles: &Styles) -> Self {
        let Some(document) = parse(numbering) else {
            return Self::default();
        };
        let mut definitions: HashMap<&str, Definition> = HashMap::new();
        for node in named(document.descendants(), "abstractNum") {
            let mut definition =
                Definition { linked: value(node, "numStyleLink").map(str::to_owned), ..Definition::default() };
            change_levels(node, &mut definition.levels);
            definitions.insert(attribute(node, "abstractNumId").unwrap_or_default(), definition);
        }
        let lists: Vec<_> =
            named(document.descendants(), "num").filter_map(|list| Some((attribute(list, "numId")?, list))).collect();
        let definition_of: HashMap<&str, &str> =
            lists.iter().filter_map(|(id, list)| Some((*id, value(*list, "abstractNumId")?))).collect();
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
                if let Some(restart) = level_index(change).and_then(|at| list.restarts.get_mut(at)) {
                    *restart = start;
                }
            }
            ((*id).to_owned(), list)
        };
        Self(lists.iter().map(read).collect())
    }
}

/// Parses the level definitions in `node` and applies them on top of `levels`.
fn change_levels(node: Node<'_, '_>, levels: &mut Levels) {
    for level in named(node.children(), "lvl") {
        if let Some(known) = level_index(level).and_then(|at| levels.get_mut(at)) {
            *known = Some(Rc::new(Level::read(level, known.as_deref())));
        }
    }
}

fn level_index(level: Node<'_, '_>) -> Option<usize> {
    attribute(level, "ilvl")?.parse().ok()
}

/// List counters for one flow of text. Each text box has its own counters, and all notes share another set.
#[derive(Debug, Default)]
pub(super) struct Counters {
    /// The latest number at each level, keyed by list definition.
    reached: HashMap<String, [Option<u32>; LEVELS]>,
    /// The list levels whose start override has already been applied.
    restarted: HashSet<(String, usize)>,
}

/// Reasons why a document's computed numbering may be wrong.
#[derive(Debug, Default)]
pub(super) struct NumberingWarnings {
    /// Unsupported number formats, whose numbers were written as decimal digits instead.
    pub(super) forms: BTreeSet<String>,
    /// The first clause number that repeats its parent's number in a different format, paired with that parent number.
    /// This happens if the parent level uses legal numbering (decimal digits) and this level does not.
    pub(super) mixed: Option<(String, String)>,
}

/// Computes paragraph numbers from a document's lists and styles.
pub(super) struct ParagraphNumberer<'a> {
    pub(super) lists: &'a Lists,
    pub(super) styles: &'a Styles,
}

impl ParagraphNumberer<'_> {
    /// Advances the counters and returns the paragraph's number, followed by its separator. Returns an empty string for
    /// an unnumbered paragraph.
    pub(super) fn next(
        &self,
        paragraph: Node<'_, '_>,
        counters: &mut Counters,
        doubts: &mut NumberingWarnings,
    ) -> String {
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
        let text = self.format_number(list, at, &reached, doubts);
        if text.is_empty() { text } else { text + level.gap }
    }

    /// Returns a paragraph's list ID, list and level.
    fn place(&self, paragraph: Node<'_, '_>) -> Option<(&str, &NumberedList, usize)> {
        let style = self.styles.paragraph_style(paragraph);
        let own_list = value(paragraph, "pPr/numPr/numId");
        let own_level = value(paragraph, "pPr/numPr/ilvl").and_then(|level| level.parse().ok());
        // List ID 0 removes the numbering inherited from the style.
        let id = own_list.or_else(|| self.styles.list(style)).filter(|id| *id != "0")?;
        let (id, list) = self.lists.0.get_key_value(id)?;
        let is_named = |level: &Option<Rc<Level>>, style: &str| {
            level.as_ref().and_then(|level| level.style.as_deref()) == Some(style)
        };
        let named_by = |style: &str| list.levels.iter().position(|level| is_named(level, style));
        let at = own_level.or_else(|| self.styles.level(style, named_by)).unwrap_or(0);
        // If a paragraph inherits its list from a style, a level that is linked to a different style does not number
        // it.
        let owner = list.levels.get(at)?.as_ref()?.style.as_deref();
        let is_of_other = owner.is_some_and(|owner| !self.styles.is_based_on(style, owner));
        (own_list.is_some() || own_level.is_some() || !is_of_other).then_some((id.as_str(), list, at))
    }

    /// Formats the number of a level, including the numbers of its parent levels.
    fn format_number(
        &self,
        list: &NumberedList,
        at: usize,
        reached: &[Option<u32>; LEVELS],
        doubts: &mut NumberingWarnings,
    ) -> String {
        let known = |at: usize| list.levels.get(at).and_then(Option::as_deref);
        let Some(level) = known(at) else { return String::new() };
        let mut parts = level.text.split('%');
        let mut text = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let place = part.chars().next().and_then(|digit| digit.to_digit(10)).filter(|place| *place > 0);
            let Some(above) = place.and_then(|place| usize::try_from(place - 1).ok()) else {
                text.push('%');
                text.push_str(part);
                continue;
            };
            if let (Some(other), true) = (known(above), above <= at) {
                let number = reached.get(above).copied().flatten().unwrap_or_default();
                let is_in_digits = level.is_legal && above < at && !other.form.is_decimal();
                let form = if is_in_digits { &NumberFormat::default() } else { &other.form };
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
            let before = self.format_number(list, at - 1, reached, &mut NumberingWarnings::default());
            doubts.mixed = Some((text.clone(), before));
        }
        text
    }
}
