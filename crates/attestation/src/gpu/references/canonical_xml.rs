//! The subset of Canonical XML 1.1 that is needed to verify the signatures on NVIDIA's reference manifests. Input that
//! is canonicalised incorrectly fails verification, because its digest differs from the signed digest.

use roxmltree::Node;

/// Writes an element in canonical form, omitting the enveloped signature.
pub(super) fn write_canonical(element: Node<'_, '_>, signature: Node<'_, '_>, text: &mut String) {
    let source = element.document().input_text();
    let tag = source.get(element.range().start + 1..).unwrap_or_default();
    let name = tag.split(|c: char| c.is_ascii_whitespace() || matches!(c, '>' | '/')).next();
    let name = name.unwrap_or_default();
    text.push('<');
    text.push_str(name);
    text.push_str(&namespace_declarations(element, element.parent_element()));
    let mut attributes: Vec<_> = element.attributes().collect();
    attributes.sort_by_key(|attr| (attr.namespace().unwrap_or_default(), attr.name()));
    for attribute in attributes {
        let name = source.get(attribute.range_qname()).unwrap_or_default();
        text.push_str(&format!(" {name}=\"{}\"", escape_attribute(attribute.value())));
    }
    text.push('>');
    for child in element.children().filter(|child| *child != signature) {
        if child.is_element() {
            write_canonical(child, signature, text);
        } else if child.is_text() {
            text.push_str(&escape_text(child.text().unwrap_or_default()));
        }
    }
    text.push_str(&format!("</{name}>"));
}

/// Returns the declarations for the namespaces that are in scope in `element` but not in its parent, `around`.
pub(super) fn namespace_declarations(element: Node<'_, '_>, around: Option<Node<'_, '_>>) -> String {
    let is_known = |prefix, uri| around.is_some_and(|around| around.lookup_namespace_uri(prefix) == Some(uri));
    let mut declared: Vec<(&str, &str)> = element
        .namespaces()
        .filter(|namespace| !is_known(namespace.name(), namespace.uri()))
        .map(|namespace| (namespace.name().unwrap_or_default(), namespace.uri()))
        .collect();
    declared.sort_unstable();
    let declaration = |(prefix, uri): (&str, &str)| {
        let colon = if prefix.is_empty() { "" } else { ":" };
        format!(" xmlns{colon}{prefix}=\"{}\"", escape_attribute(uri))
    };
    declared.into_iter().map(declaration).collect()
}

fn escape_text(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    text.replace('>', "&gt;").replace('\r', "&#xD;")
}

fn escape_attribute(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;");
    text.replace('\t', "&#x9;").replace('\n', "&#xA;").replace('\r', "&#xD;")
}
