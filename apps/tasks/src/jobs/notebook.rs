//! Extracts a script from a Jupyter notebook. Outputs can contain rows, so only the code cells are kept.

use serde::Deserialize;

/// Maximum size of a notebook with its outputs, in bytes.
pub(super) const MAX_NOTEBOOK_BYTES: u64 = 64 << 20;

/// The parts of nbformat 4 that determine the script.
#[derive(Deserialize)]
struct Notebook {
    cells: Vec<Cell>,
    #[serde(default)]
    metadata: Metadata,
}

#[derive(Default, Deserialize)]
struct Metadata {
    kernelspec: Option<Kernel>,
}

#[derive(Deserialize)]
struct Kernel {
    language: Option<String>,
}

#[derive(Deserialize)]
struct Cell {
    cell_type: String,
    source: CellSource,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum CellSource {
    Text(String),
    Lines(Vec<String>),
}

/// Returns the code cells in order, each after a comment with its position in the notebook.
pub(super) fn extract_code(json: &str) -> Result<String, String> {
    let notebook: Notebook =
        serde_json::from_str(json).map_err(|why| format!("the file is not a Jupyter notebook in format 4: {why}"))?;
    let language = notebook.metadata.kernelspec.and_then(|kernel| kernel.language);
    if let Some(language) = language.filter(|name| !name.to_ascii_lowercase().starts_with("python")) {
        return Err(format!("the notebook's language is {language:?}, but must be Python"));
    }
    let mut cells = Vec::new();
    for (cell, number) in notebook.cells.into_iter().zip(1..) {
        let code = match cell.source {
            CellSource::Text(text) => text,
            CellSource::Lines(lines) => lines.concat(),
        };
        if cell.cell_type != "code" || code.trim().is_empty() {
            continue;
        }
        if let Some(magic) = find_magic(&code) {
            return Err(format!(
                "cell {number} contains the magic or shell command {magic:?}. Remove it, because a job runs in plain \
                 Python"
            ));
        }
        cells.push(format!("# %% Cell {number}\n{}\n", code.trim_end().replace("\r\n", "\n")));
    }
    if cells.is_empty() {
        return Err("the notebook has no code".into());
    }
    Ok(cells.join("\n"))
}

/// Returns the first word of a line that starts with a magic. This only improves the message: every magic is also a
/// syntax error, so lines that could be inside a string or brackets are left to the syntax check.
fn find_magic(code: &str) -> Option<&str> {
    let mut open_brackets = 0;
    for line in code.lines().map(str::trim) {
        if open_brackets == 0 && line.starts_with(['%', '!']) {
            return line.split_whitespace().next();
        }
        if line.contains("\"\"\"") || line.contains("'''") || line.ends_with('\\') {
            break;
        }
        let opened: usize = open_brackets + line.matches(['(', '[', '{']).count();
        open_brackets = opened.saturating_sub(line.matches([')', ']', '}']).count());
        if opened > 0 && line.contains(['"', '\'', '#']) {
            break;
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn extract(code: &str) -> Result<String, String> {
        let notebook = json!({"cells": [
            {"cell_type": "markdown", "source": "Ann is 61"},
            {"cell_type": "code", "source": ["a = 1\n", "a"], "outputs": [{"text": "Ann"}]},
            {"cell_type": "code", "source": code},
        ]});
        extract_code(&notebook.to_string())
    }

    #[test]
    fn notebook_contributes_only_its_code_cells() {
        assert_eq!(extract("b\n").unwrap(), "# %% Cell 2\na = 1\na\n\n# %% Cell 3\nb\n");
        let in_r = json!({"cells": [], "metadata": {"kernelspec": {"language": "R"}}});
        assert!(extract_code(&in_r.to_string()).unwrap_err().contains("\"R\""));
        assert!(extract_code(r#"{"cells": []}"#).is_err());
    }

    #[test]
    fn magics_are_refused_but_operators_and_strings_are_not() {
        for code in ["%%time\nb", "f(a)\n%matplotlib inline", "if a:\n  !ls"] {
            assert!(extract(code).unwrap_err().starts_with("cell 3"), "{code}");
        }
        for code in ["(a\n% 2\n!= 1)", "'''\n%s\n'''", "a \\\n% 2", "f('%d)'\n% a)"] {
            assert!(extract(code).is_ok(), "{code}");
        }
    }
}
