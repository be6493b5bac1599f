//! Reads the file of a contract or document, which can also be a Word document or, for a contract, a PDF file.

use serde_json::Value;
use toolkit::{
    error::{Result, bail, usage},
    files::{self, Form, Source},
};
use workflows::{TextKind, decisions::SignedPdf};

use crate::context::Context;

pub(crate) fn read_source(source: &Source, kind: TextKind, context: &Context) -> Result<Value> {
    let path = &source.file;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
        Some("docx") => {
            let imported = docx::read(&files::bytes(path)?).map_err(|why| usage!("{}: {why}", path.display()))?;
            imported.remarks.iter().for_each(|remark| context.note(format!("note: {name}: {remark}")));
            Form::Text.parse(path, &imported.text)
        }
        Some("pdf") if kind == TextKind::Contract => {
            let content = files::bytes(path)?;
            if !content.starts_with(b"%PDF") {
                bail!("{} is not a PDF file", path.display());
            }
            context
                .note(format!("note: the contract records only the name and digest of {name}. Send each party a copy"));
            Ok(SignedPdf::to_data(&name, &content))
        }
        _ => source.read(),
    }
}
