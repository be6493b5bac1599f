//! Resolves the styles of a Word document: which text is struck through, hidden, superscript or subscript, and which
//! paragraphs belong to a list.

use std::collections::HashMap;

use roxmltree::Node;

use super::{attribute, inner, named, parse, value};

/// Maximum length of a style inheritance chain.
const MAX_BASES: usize = 30;

/// Minimum manual offset from the baseline, in half-points, for text to count as superscript or subscript.
const MIN_SHIFT: i32 = 4;

/// Vertical position of text relative to the baseline.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Position {
    #[default]
    Line,
    /// Superscript.
    Raised,
    /// Subscript.
    Lowered,
}

/// The effective formatting of a run of text.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct RunFormat {
    pub(super) is_struck: bool,
    pub(super) is_hidden: bool,
    pub(super) position: Position,
}

/// Run properties set by a style or a run. `None` means that the property is not specified.
#[derive(Debug, Clone, Copy, Default)]
struct Properties {
    strike: Option<bool>,
    double_strike: Option<bool>,
    vanish: Option<bool>,
    position: Option<Position>,
}

impl Properties {
    fn from_node(node: Node<'_, '_>) -> Self {
        let Some(properties) = inner(node, "rPr") else {
            return Self::default();
        };
        let shift = value(properties, "position").and_then(|shift| shift.parse::<i32>().ok());
        let shifted = shift.map(|shift| match shift {
            MIN_SHIFT.. => Position::Raised,
            shift if shift <= -MIN_SHIFT => Position::Lowered,
            _ => Position::Line,
        });
        let aligned = value(properties, "vertAlign").map(|align| match align {
            "superscript" => Position::Raised,
            "subscript" => Position::Lowered,
            _ => Position::Line,
        });
        Self {
            strike: switch(properties, "strike"),
            double_strike: switch(properties, "dstrike"),
            vanish: switch(properties, "vanish"),
            position: aligned.filter(|position| *position != Position::Line).or(shifted).or(aligned),
        }
    }

    /// Fills in unspecified properties from `base`, as in style inheritance.
    fn or(self, base: Self) -> Self {
        Self {
            strike: self.strike.or(base.strike),
            double_strike: self.double_strike.or(base.double_strike),
            vanish: self.vanish.or(base.vanish),
            position: self.position.or(base.position),
        }
    }
}

/// Reads an on/off property, or returns `None` if the property is absent.
pub(super) fn switch(properties: Node<'_, '_>, name: &str) -> Option<bool> {
    let property = inner(properties, name)?;
    Some(!matches!(attribute(property, "val"), Some("0" | "false" | "off")))
}

/// A style's own settings, without inherited values.
#[derive(Debug, Default)]
struct Style {
    /// The style name in lower case. Built-in names are English regardless of the document's language.
    name: String,
    based_on: Option<String>,
    properties: Properties,
    /// ID of the list that paragraphs with this style belong to.
    list: Option<String>,
    /// List level of paragraphs with this style.
    level: Option<usize>,
}

#[derive(Debug, Default)]
pub(super) struct Styles {
    by_id: HashMap<String, Style>,
    /// Run properties of each style, including inherited values.
    looks: HashMap<String, Properties>,
    /// The style of paragraphs that do not specify one.
    default: Option<String>,
    /// Document-wide default run properties.
    everywhere: Properties,
    /// Language of the document, such as `en-GB`.
    pub(super) language: String,
}

impl Styles {
    /// Parses the styles part. Malformed styles are ignored.
    pub(super) fn read(xml: &str) -> Self {
        let mut all = Self::default();
        let Some(document) = parse(xml) else { return all };
        if let Some(defaults) = named(document.descendants(), "rPrDefault").next() {
            all.everywhere = Properties::from_node(defaults);
            value(defaults, "rPr/lang").unwrap_or_default().clone_into(&mut all.language);
        }
        for style in named(document.descendants(), "style") {
            let Some(id) = attribute(style, "styleId") else {
                continue;
            };
            let is_default = matches!(attribute(style, "default"), Some("1" | "true" | "on"));
            if is_default && attribute(style, "type") == Some("paragraph") {
                all.default = Some(id.to_owned());
            }
            all.by_id.insert(
                id.to_owned(),
                Style {
                    name: value(style, "name").unwrap_or_default().to_lowercase(),
                    based_on: value(style, "basedOn").map(str::to_owned),
                    properties: Properties::from_node(style),
                    list: value(style, "pPr/numPr/numId").map(str::to_owned),
                    level: value(style, "pPr/numPr/ilvl").and_then(|level| level.parse().ok()),
                },
            );
        }
        let looks = all.by_id.keys().map(|id| (id.clone(), all.merged(id)));
        all.looks = looks.collect();
        all
    }

    /// Returns a paragraph's style ID, falling back to the default paragraph style.
    pub(super) fn paragraph_style<'a>(&'a self, paragraph: Node<'a, '_>) -> Option<&'a str> {
        value(paragraph, "pPr/pStyle").or(self.default.as_deref())
    }

    /// Returns the name of a style in lower case.
    pub(super) fn name(&self, id: Option<&str>) -> Option<&str> {
        self.by_id.get(id?).map(|style| style.name.as_str())
    }

    /// Iterates over a style and the styles that it inherits from.
    fn bases(&self, id: Option<&str>) -> impl Iterator<Item = (&str, &Style)> {
        let first = id.and_then(|id| self.by_id.get_key_value(id));
        let next = |(_, style): &(&String, &Style)| self.by_id.get_key_value(style.based_on.as_ref()?);
        let bases = std::iter::successors(first, next).take(MAX_BASES);
        bases.map(|(id, style)| (id.as_str(), style))
    }

    fn merged(&self, id: &str) -> Properties {
        let none = Properties::default();
        self.bases(Some(id)).fold(none, |all, (_, style)| all.or(style.properties))
    }

    fn properties(&self, id: Option<&str>) -> Properties {
        id.and_then(|id| self.looks.get(id)).copied().unwrap_or_default()
    }

    /// Returns the effective formatting of a run within a paragraph of the given style. Strikethrough is a toggle
    /// property, so it cancels out if both the paragraph style and the run style set it (ISO/IEC 29500-1 section
    /// 17.7.3). Double strikethrough is not a toggle property.
    pub(super) fn look(&self, paragraph: Option<&str>, run: Node<'_, '_>) -> RunFormat {
        let own = Properties::from_node(run);
        let of_run = self.properties(value(run, "rPr/rStyle"));
        let of_paragraph = self.properties(paragraph);
        let toggled = |property: fn(&Properties) -> Option<bool>| {
            let is_on = |properties: &Properties| property(properties).unwrap_or_default();
            let of_styles = is_on(&self.everywhere) || is_on(&of_run) != is_on(&of_paragraph);
            property(&own).unwrap_or(of_styles)
        };
        let merged = own.or(of_run).or(of_paragraph).or(self.everywhere);
        RunFormat {
            is_struck: toggled(|properties| properties.strike) || merged.double_strike == Some(true),
            is_hidden: toggled(|properties| properties.vanish),
            position: merged.position.unwrap_or_default(),
        }
    }

    /// Returns the ID of the list that a style specifies or inherits.
    pub(super) fn list(&self, id: Option<&str>) -> Option<&str> {
        self.bases(id).find_map(|(_, style)| style.list.as_deref())
    }

    /// Returns a style's list level. A level that links to the style takes precedence over the level that the style
    /// specifies.
    pub(super) fn level(&self, id: Option<&str>, named_by: impl Fn(&str) -> Option<usize>) -> Option<usize> {
        self.bases(id).find_map(|(id, style)| named_by(id).or(style.level))
    }

    /// Returns `true` if the style is `base` or inherits from it.
    pub(super) fn is_based_on(&self, id: Option<&str>, base: &str) -> bool {
        self.bases(id).any(|(id, _)| id == base)
    }

    /// Returns `true` if paragraphs with this style belong to a table of contents.
    pub(super) fn is_contents_style(&self, id: Option<&str>) -> bool {
        self.bases(id).any(|(_, style)| {
            let level = style.name.strip_prefix("toc ");
            level.is_some_and(|level| level == "heading" || level.parse::<u8>().is_ok())
                || style.name == "table of figures"
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn styles_apply_strikethrough() {
        let style = |id: &str, base: &str, property: &str| {
            format!(r#"<style styleId="{id}"><name val="{id}"/><basedOn val="{base}"/><rPr>{property}</rPr></style>"#)
        };
        let styles = [
            style("Old", "", "<strike/>"),
            style("Older", "Old", ""),
            style("New", "Old", r#"<strike val="0"/>"#),
            style("Twice", "", "<dstrike/>"),
            style("Round", "Round", ""),
        ];
        let styles = Styles::read(&format!("<styles>{}</styles>", styles.concat()));
        let look = |paragraph: &str, run: &str| {
            let xml = format!("<r><rPr>{run}</rPr></r>");
            let document = parse(&xml).unwrap();
            styles.look(Some(paragraph), document.root_element()).is_struck
        };
        let of = |id: &str| format!(r#"<rStyle val="{id}"/>"#);
        for (paragraph, run, expected) in [
            ("Older", String::new(), true),
            ("New", String::new(), false),
            ("Round", of("Older"), true),
            ("Old", of("Older"), false),
            ("Old", of("Twice"), true),
            ("Twice", of("Twice"), true),
            ("Old", r#"<strike val="false"/>"#.into(), false),
            ("None", "<dstrike/>".into(), true),
        ] {
            assert_eq!(look(paragraph, &run), expected, "{paragraph} {run}");
        }
    }
}
