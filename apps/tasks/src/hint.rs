//! The next steps that a task's errors and notes suggest (D239).

use std::{fmt::Display, ops::Deref, path::PathBuf};

use client::ClientError;
use tabular::Setting;

/// A step that remedies an error or a warning. It extends [`client::Hint`], and is used in the same way.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub enum Hint {
    Client(client::Hint),

    // Members and profiles.
    #[display("Join a service first")]
    Join,
    #[display("Check the list of members")]
    ListMembers,
    #[display("Check the list of users")]
    ListUsers,
    #[display("Ask for the request that the newcomer's own machine has written")]
    AskForRequest {
        file: PathBuf,
    },
    #[display("Replacing them takes a proposal of its own")]
    ReplaceMemberKeys,
    #[display("Rename the request file, or first remove that member")]
    FreeName {
        name: String,
    },
    #[display("If the new certificate is a replacement, remove the old entry once the new one is active")]
    RemoveOldEntry {
        member: String,
    },

    // Contracts, policies and proposals.
    #[display("The proposal has the details")]
    ShowProposal {
        id: String,
    },
    #[display("Name the parties, reviewers and recipients, or choose to do without a review")]
    NameReviewers,
    #[display("Propose it")]
    ProposeContract {
        contract: String,
    },
    #[display("Review it")]
    ShowContract {
        contract: String,
    },
    #[display("Propose one")]
    ProposePolicy {
        contract: String,
    },
    #[display("To avoid that, propose the whole policy as a replacement")]
    StateWholePolicy,
    #[display("Replace the whole policy with one that specifies only the digest or only the publisher")]
    ChooseDigestOrPublisher,
    #[display("The contract's results list them all")]
    ListResults {
        contract: String,
    },

    // Data.
    #[display("{}", import_words(*setting))]
    Import {
        setting: Setting,
    },
    #[display("Correct the file or its description")]
    CorrectFile {
        has_changes: bool,
    },
    #[display("To refresh the table {name}, provide its file again")]
    RefreshTable {
        contract: String,
        name: String,
    },
    #[display("To add one, widen the description")]
    AddColumn,
    #[display("To keep its description and its analyses, first carry it over")]
    CarryTableOver {
        contract: String,
    },
    #[display("To change that, remove the data first")]
    RemoveFirst,
    #[display("To continue, deliver the file again")]
    Deliver {
        contract: String,
    },
    #[display("Any other grant is deleted as a secret")]
    DeleteSecret,
    #[display("Check your secrets there")]
    ListSecrets {
        contract: String,
    },
    #[display("To overwrite it, grant the data as a replacement")]
    GrantAgain,
    #[display("To accept this, allow the trusted host")]
    AllowTrustedHost,

    // An owner's key service and storage.
    #[display("Set it up again on this machine, or choose to store the key in the service")]
    RepeatKeyService,
    #[display("Choose your key service again, or choose to store the key in the service, which cannot be undone")]
    ChooseCustody,
    #[display("Do not allow the trusted host, or use another key service")]
    RefuseTrustedHost,
    #[display("Give the file's address again at the command line")]
    RepeatUrl,
    #[display("Choose the store again")]
    ChooseStoreAgain,
    #[display("To fix this, set it up for this contract at the command line")]
    SetUpStore {
        contract: String,
    },
    #[display("Choose one first")]
    SetStore,
    #[display("Choose the store again, or grant the data without one")]
    RepeatStore,
    #[display("At the command line, set it up for this contract or choose to store this key in the service")]
    SetUpKeyService {
        contract: String,
    },
    #[display("provide the data again with a new key")]
    ProvideWithNewKey,
    #[display("the permissions for job outputs")]
    AllowJobOutputs,
    #[display("the operator must upgrade all nodes")]
    UpgradeNodes,
    #[display("vote to enable them")]
    EnableTokens,
    #[display("generate it")]
    GenerateTokenKey,
    #[display("propose one")]
    SetIssuer,

    // Nodes.
    #[display("Stop them first")]
    StopRooms,
    #[display("Check the list of nodes")]
    ListNodes,
    #[display("node {id}")]
    ChooseNode {
        address: String,
        id: String,
    },
    #[display("The list of nodes shows its progress")]
    FollowChange,
    #[display("Choose the directory in which the service was created")]
    NameNodeDirectory,
    #[display("On its machine, configure its own address, and restart it")]
    PublishOwnAddress,
    #[display("If the node is permanently lost, replace it")]
    ReplaceNode,
    #[display("To use the other node, log in at its address")]
    UseOtherNode {
        address: String,
    },

    // Backups and recovery.
    #[display("Choose a backup of the ledger")]
    NameBackup,
    #[display("Select a profile, or get the service certificate from a member")]
    NameServiceCertificate,
    #[display("With this certificate, an audit can check that the members voted for each new identity")]
    CheckSuccessors,
    #[display("Start it again")]
    StartNode {
        directory: PathBuf,
    },
    #[display("recover the service in a new directory")]
    RecoverElsewhere {
        from: PathBuf,
    },
    #[display("If it has failed, recover the service from an old node's directory")]
    RecoverFromOldNode,
    #[display("next: propose it")]
    ProposeOpening,
    #[display("they should take part in the recovery at {url}")]
    AwaitShares {
        url: String,
    },
    #[display("if that includes you, accept the rollback again")]
    AcceptRollbackAgain {
        url: String,
    },
    #[display("Once the service is open, renew your certificate again")]
    UsePreviousKeys {
        profile: String,
        url: String,
        files: Option<(PathBuf, PathBuf)>,
    },
    #[display("Review your consents")]
    ReviewConsents,
    #[display("Once the service is open, review them")]
    ReviewOnceOpen,
    #[display("Check your consents")]
    CheckConsents,
}

impl From<client::Hint> for Hint {
    fn from(hint: client::Hint) -> Self {
        Self::Client(hint)
    }
}

fn import_words(setting: Setting) -> &'static str {
    match setting {
        Setting::Column => "Choose how to read the column",
        Setting::Header => "Give the column names",
        Setting::Sheet => "Choose the sheet",
        Setting::Encoding => "Choose the encoding",
        Setting::HiddenCells => "Choose whether to include the hidden cells",
        Setting::Unquoted => "If the file never quotes its values, import it as unquoted",
        Setting::AllowEmpty => "If that is intended, allow the empty table",
        Setting::Raw => "You can also store the data without importing it",
        Setting::Region => "Choose the region in the description",
        Setting::LetterCase => "The description can keep the letter case",
        Setting::Gmail => "The description can apply Gmail's rules",
    }
}

/// A message, with the hints whose words it contains, in their order.
#[derive(Debug, Clone, Default, PartialEq, Eq, derive_more::Display)]
#[display("{text}")]
pub struct Note {
    pub text: String,
    pub hints: Vec<Hint>,
}

impl Note {
    pub fn new(text: impl Display) -> Self {
        Self { text: text.to_string(), hints: Vec::new() }
    }

    /// Creates a note from a message of the client, which already states its hints.
    pub fn stating(text: impl Display, hints: &[client::Hint]) -> Self {
        Self { text: text.to_string(), hints: hints.iter().cloned().map(Hint::Client).collect() }
    }

    /// Appends a hint as a further sentence.
    #[must_use]
    pub fn then(mut self, hint: Hint) -> Self {
        self.text.truncate(self.text.trim_end_matches('.').len());
        self.text(". ").hint(hint)
    }

    /// Continues the message with a hint.
    #[must_use]
    pub fn hint(mut self, hint: Hint) -> Self {
        self.text += &hint.to_string();
        self.hints.push(hint);
        self
    }

    /// Continues the message with text.
    #[must_use]
    pub fn text(mut self, text: impl Display) -> Self {
        self.text += &text.to_string();
        self
    }

    /// Continues the message with another.
    #[must_use]
    pub fn join(mut self, other: Self) -> Self {
        self.hints.extend(other.hints);
        self.text(other.text)
    }

    /// Appends the hint for each of the importer's settings.
    #[must_use]
    pub fn with_settings(self, settings: impl IntoIterator<Item = Setting>) -> Self {
        settings.into_iter().fold(self, |note, setting| note.then(Hint::Import { setting }))
    }
}

impl From<&ClientError> for Note {
    fn from(error: &ClientError) -> Self {
        Self::stating(error, &error.hints())
    }
}

impl Deref for Note {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

/// Creates a [`Note`] without a hint. Takes the same arguments as `format!`.
#[macro_export]
macro_rules! note {
    ($($text:tt)+) => {
        $crate::hint::Note::new(format_args!($($text)+))
    };
}
