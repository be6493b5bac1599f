//! Word fields. Each field has an instruction, and a result that appears in the document text.

use roxmltree::Node;

use super::{Reader, attribute, inner, named, switch, value};

/// Maximum length of the prefix of a field instruction that is read, in bytes.
const MAX_INSTRUCTION_BYTES: usize = 100;

/// A Word field that is being read: first its instruction, then its result.
#[derive(Debug, Default)]
pub(super) struct Field {
    instruction: String,
    has_result: bool,
    /// Whether the field's text at the current position is omitted.
    is_left_out: bool,
}

/// Returns `true` if the field instruction generates a table of contents or an index.
pub(super) fn is_contents(instruction: &str) -> bool {
    let name = instruction.split_whitespace().next().unwrap_or_default();
    ["TOC", "TOA", "INDEX"].iter().any(|contents| name.eq_ignore_ascii_case(contents))
}

/// Returns `true` if the field instruction produces a page number or page count.
pub(super) fn is_page_number(instruction: &str) -> bool {
    let name = instruction.split_whitespace().next().unwrap_or_default();
    ["PAGE", "PAGEREF", "NUMPAGES"].iter().any(|page| name.eq_ignore_ascii_case(page))
}

impl Reader<'_> {
    /// Handles a field character, which begins a field, separates its instruction from its result, or ends it.
    pub(super) fn field(&mut self, mark: Node<'_, '_>, text: &mut String) {
        match attribute(mark, "fldCharType") {
            Some("begin") => {
                if self.left_out == 0 {
                    text.extend(legacy_form_value(mark));
                }
                self.left_out += 1;
                self.fields.push(Field { is_left_out: true, ..Field::default() });
            }
            Some("separate") => {
                let Some(field) = self.fields.last_mut().filter(|field| !field.has_result) else {
                    return;
                };
                field.has_result = true;
                if is_contents(&field.instruction) {
                    self.found.has_contents = true;
                    return;
                }
                field.is_left_out = false;
                self.left_out = self.left_out.saturating_sub(1);
                self.found.has_page_numbers |= self.left_out == 0 && is_page_number(&field.instruction);
            }
            Some("end") => {
                let Some(field) = self.fields.pop() else { return };
                self.left_out = self.left_out.saturating_sub(usize::from(field.is_left_out));
                let name = field.instruction.trim_start().to_ascii_uppercase();
                let is_counted = name.starts_with("LISTNUM") || name.starts_with("AUTONUM");
                self.found.has_counted_fields |= is_counted && !field.has_result && self.left_out == 0;
            }
            _ => {}
        }
    }

    pub(super) fn append_instruction(&mut self, part: Node<'_, '_>) {
        let field = self.fields.last_mut().filter(|field| !field.has_result);
        if let Some(field) = field.filter(|field| field.instruction.len() < MAX_INSTRUCTION_BYTES) {
            let part = part.text().unwrap_or_default();
            field.instruction.extend(part.chars().take(MAX_INSTRUCTION_BYTES));
        }
    }
}

/// Returns the value of a legacy form field: the state of a checkbox, or the selected drop-down entry.
fn legacy_form_value(field: Node<'_, '_>) -> Option<String> {
    let data = inner(field, "ffData")?;
    if let Some(tick) = inner(data, "checkBox") {
        let is_ticked = switch(tick, "checked").or_else(|| switch(tick, "default")) == Some(true);
        return Some(if is_ticked { "☑" } else { "☐" }.to_owned());
    }
    let choices = inner(data, "ddList")?;
    let number = value(choices, "result").or_else(|| value(choices, "default"));
    let number = number.and_then(|number| number.parse().ok()).unwrap_or(0);
    let choice = named(choices.children(), "listEntry").nth(number)?;
    attribute(choice, "val").map(str::to_owned)
}
