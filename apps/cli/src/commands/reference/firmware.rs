//! The manual's page about the firmware baseline: `firmware.md.in`, filled in from the baseline's data file.

use itertools::Itertools;
use key_origin::{
    BASELINE,
    baseline::{Flaw, Model, Need, Rule, UnprovenFix},
};

pub(super) fn page() -> String {
    let unproven = |fix: &UnprovenFix| format!("| {} | {} | {} |", fix.id, fix.attack, fix.why);
    let rules = BASELINE.flaws.iter().flat_map(|flaw| flaw.rules.iter().map(|rule| rule_row(flaw, rule)));
    let parts = [
        ("{date}", BASELINE.date.clone()),
        ("{reviewed}", BASELINE.reviewed.clone()),
        ("{models}", lines(BASELINE.models.iter().filter_map(model_row))),
        ("{flaws}", lines(BASELINE.flaws.iter().map(flaw_row))),
        ("{rules}", lines(rules)),
        ("{unproven}", lines(BASELINE.unproven.iter().map(unproven))),
    ];
    let template = include_str!("firmware.md.in").to_owned();
    parts.iter().fold(template, |text, (name, part)| text.replace(name, part))
}

fn lines(mut rows: impl Iterator<Item = String>) -> String {
    rows.join("\n")
}

fn model_row(model: &Model) -> Option<String> {
    let Model { cpuid, name, products, .. } = model;
    let tcb = BASELINE.minimum_tcb(cpuid)?;
    let (snp, microcode, version) = (tcb.snp(), tcb.microcode(), tcb.to_hex());
    let listed = if model.opt_in { "On request" } else { "Yes" };
    Some(format!("| {name} ({products}) | `{cpuid}` | {snp} | {microcode} | `{version}` | {listed} |"))
}

fn flaw_row(flaw: &Flaw) -> String {
    format!("| `{}` | {} | `{}` |", flaw.id, flaw.effect, flaw.risk)
}

fn rule_row(flaw: &Flaw, rule: &Rule) -> String {
    let families = rule.families.iter().map(|family| format!("{family} family"));
    let models = rule.models.iter().filter_map(|cpuid| Some(BASELINE.model(cpuid)?.name.clone()));
    let machines: Vec<String> = families.chain(models).collect();
    let machines = if machines.is_empty() { "All".into() } else { machines.join(", ") };
    let need = match rule.need {
        Need::LaterProcessor => "A later processor".into(),
        Need::KnownModel => "A model in the first table".into(),
        Need::Snp(least) => format!("SNP firmware {least}"),
        Need::Microcode(least) => format!("Microcode {least}"),
        Need::MitigationBit(bit) => format!("Bit {bit} of the launch mitigation vector"),
        Need::AliasCheck => "A completed memory alias check".into(),
        Need::UtilityVm(least) => format!("Microsoft's utility VM {least}, in Azure's containers"),
    };
    let link = |name: &String| match BASELINE.sources.get(name) {
        Some(url) => format!("[{name}]({url})"),
        None => name.clone(),
    };
    let sources: Vec<String> = rule.sources.iter().map(link).collect();
    let sources = match (&sources[..], rule.need) {
        (_, Need::KnownModel) => "–".into(),
        ([], _) => "**Unconfirmed**".into(),
        ([only], _) => format!("**Only** {only}"),
        (several, _) => several.join(", "),
    };
    format!("| `{}` | {machines} | {need} | {sources} |", flaw.id)
}
