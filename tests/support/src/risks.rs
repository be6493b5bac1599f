//! Reads which risks a refusal of the deposit gate asks its user to accept.

/// Returns the `--accept` options that a refusal in `said` suggests, unless they are already `accepted`, and adds them to
/// that list.
pub fn suggested_options(said: &str, accepted: &mut Vec<String>) -> Vec<String> {
    let Some((_, suggestion)) = said.rsplit_once("To proceed anyway, pass") else {
        return Vec::new();
    };
    let options = suggestion.split(['.', '"', '\n']).next().unwrap_or_default();
    let mut new = Vec::new();
    for risk in options.split(" --accept ").skip(1) {
        let option = format!("--accept={}", risk.trim());
        if !accepted.contains(&option) {
            accepted.push(option.clone());
            new.push(option);
        }
    }
    new
}
