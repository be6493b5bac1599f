"""A member that uses the web UI in Chromium."""

from __future__ import annotations

import re
from contextlib import ExitStack
from pathlib import Path

from playwright.sync_api import Browser

import onboarding
from harness import cgs, user_interface
from member import Member

# A field of a JSON object, or a command's option.
NOT_FOR_PAGES = re.compile(r'.*(?:\{\s*"[\w-]+":|(?<!\S)--[a-z]{2}).*')
FIRST_ITEM = re.compile("^(Read|View details)$")
DECISIONS = re.compile("/ui/(proposals|user-documents)/|/results/")


class BrowserMember(Member):
    def __init__(self, home: Path, stack: ExitStack, browser: Browser) -> None:
        super().__init__(home, stack)
        link = stack.enter_context(user_interface(self.profiles))
        self.page = stack.enter_context(browser.new_context(base_url=link)).new_page()
        self.page.set_default_timeout(60_000)
        self.page.goto(link)

    def read(self) -> str:
        """Returns the page's text, which must contain neither JSON nor a command-line option."""
        self.page.wait_for_load_state()
        text = self.page.inner_text("main")
        assert not NOT_FOR_PAGES.findall(text), self.page.url
        return text

    def press(self, button: str | re.Pattern[str]) -> str:
        """Submits a form, waits for the next page, and returns the text of the form's page."""
        control = self.page.get_by_role("button", name=button)
        control.wait_for()
        text = self.read()
        with self.page.expect_navigation() as sent:
            control.click()
        assert sent.value.ok, self.read()
        return text

    def follow(self, link: str | re.Pattern[str]) -> None:
        control = self.page.get_by_role("link", name=link).first
        control.wait_for()
        self.read()
        control.click()
        self.page.wait_for_load_state()

    def unfold(self, summary: str) -> None:
        self.page.locator("summary", has_text=re.compile(f"^{summary}")).click()

    def open(self, contract: str, tab: str) -> None:
        self.page.goto(f"/ui/contracts/{contract}/{tab}".rstrip("/"))

    def found(self, address: str) -> Path:
        services = self.profiles / ".services"
        self.stack.callback(onboarding.stop_services, services)
        self.request_admission()
        self.unfold("Start a service on this machine")
        self.page.get_by_label("Address that other members use").fill(address)
        self.press("Start the service")
        self.follow("Get started")
        onboarding.join(self.page, self.name)
        self.page.goto("/ui")
        self.follow("Propose opening the service")
        self.press("Sign: propose to open the service")
        self.stack.callback(cgs, "service", "stop", services / self.name, profiles=self.profiles)
        return services / self.name

    def request_admission(self) -> Path:
        request = onboarding.make_key(self.page, self.name, self.home)
        self.code = self.page.locator("#request-code").inner_text()
        return request

    def admit(self, newcomer: Member, request: Path) -> None:
        self.page.goto("/ui/members")
        self.unfold("Member")
        self.page.get_by_role("textbox", name="Name").fill(newcomer.name)
        self.page.get_by_label("Member certificate").set_input_files(request)
        self.press("Continue")
        assert newcomer.code in self.press("Sign: propose to")

    def invite(self, newcomer: Member, request: Path) -> Path:
        self.page.goto("/ui/members")
        self.follow(newcomer.name)
        with self.page.expect_download() as download:
            self.page.get_by_role("button", name="Download").click()
        invitation = request.with_name(download.value.suggested_filename)
        download.value.save_as(invitation)
        return invitation

    def join(self, invitation: Path) -> None:
        onboarding.join(self.page, self.name, invitation)

    def propose_draft(self) -> None:
        self.press("Save the draft")
        self.unfold("Propose")
        self.press(re.compile("^Sign: .* proposes this"))

    def propose_contract(self, contract: str, purpose: str, text: Path, other: Member) -> None:
        self.page.goto("/ui/drafts/new")
        self.page.get_by_role("textbox", name=re.compile("^Name")).fill(contract)
        self.page.get_by_role("textbox", name="The text").fill(text.read_text())
        for party in (self, other):
            self.page.get_by_label(f"{party.name} is a party").check()
        self.page.get_by_label(f"This contract is for {purpose}").check()
        self.propose_draft()

    def complete_contract(self, contract: str, other: Member) -> None:
        """The web UI admits a trusted host with a second proposal, and only a command creates the host's key."""
        key = self.home / "operator.key"
        if not key.exists():
            cgs("room", "keygen", key)
            self.room_options = ["--trusted-host-key", key]
        self.open(contract, "agreement")
        self.unfold("Admit a trusted host")
        self.page.get_by_label("Operator (").fill(self.name)
        self.page.get_by_label("Operator's public key").set_input_files(f"{key}.pub")
        self.press("Continue")
        self.press("Sign: propose to")
        other.review()

    def propose_annex(self, contract: str, annex: str, text: Path) -> None:
        self.open(contract, "agreement")
        self.follow("Add an annex")
        self.page.get_by_role("textbox", name=re.compile("^Name")).fill(annex)
        self.page.get_by_role("textbox", name="The text").fill(text.read_text())
        self.propose_draft()

    def review(self) -> str:
        texts = []
        while text := self.decide_next():
            texts.append(text)
        return "\n".join(texts)

    def decide_next(self) -> str:
        """Approves what heads the inbox, and returns its page's text. Returns nothing if that is no decision."""
        page = self.page
        page.goto("/ui")
        if page.get_by_role("button", name="Sign: these choices").count():
            return self.press("Sign: these choices")
        links = page.get_by_role("link", name=FIRST_ITEM)
        if links.count() and DECISIONS.search(links.get_attribute("href") or ""):
            self.follow(FIRST_ITEM)
        elif not page.get_by_text("Awaiting your vote").count():
            return ""
        if "/results/" in page.url:
            self.press(re.compile("^Open the (output|answer)"))
        if page.locator("summary", has_text=re.compile("^Approve")).count():
            self.unfold("Approve")
        return self.press(re.compile(r"^Sign: (release|approve|\w+ approves)"))

    def provide_data(self, contract: str, file: Path) -> None:
        self.open(contract, "data")
        form = self.page.locator("form", has=self.page.get_by_role("button", name="Sign: provide this data"))
        form.get_by_label("Data file").set_input_files(file)
        is_first = not self.page.get_by_role("region", name="Your data").count()
        if is_first:
            form.get_by_role("checkbox", name="Deliver my encrypted files").check()
        form.get_by_role("radio", name="Yes.").check()
        self.press("Sign: provide this data")
        if is_first:
            self.page.get_by_label("Show the names and types of the columns").check()
        self.press(f"Sign: provide {file.stem}")

    def publish_table(self, contract: str, file: Path) -> None:
        self.open(contract, "data")
        self.page.get_by_role("checkbox", name="Deliver my encrypted files").check()
        self.page.get_by_label("To add a table").set_input_files(file)
        self.page.get_by_role("button", name="Upload", exact=True).click()
        self.page.get_by_role("radio", name="Yes.").check()
        self.press("Sign: publish")

    def refresh_table(self, contract: str, file: Path) -> None:
        self.open(contract, "data")
        self.follow(file.stem)
        self.page.get_by_label("Drop a CSV file here").set_input_files(file)
        self.page.get_by_role("button", name="Replace the file").click()
        self.page.get_by_text("The new file was encrypted.").wait_for()
        self.read()

    def propose_job(self, contract: str, script: Path, inputs: list[str], runs: int) -> None:
        self.open(contract, "analyses")
        self.follow("Propose a job")
        self.page.get_by_label("Script file").set_input_files(script)
        for name in inputs:
            self.page.get_by_label(name.partition("/")[2]).select_option(label="Current and later versions")
        self.page.get_by_label("Number of runs").fill(str(runs))
        self.press("Check the job")
        self.press("Sign: propose this job")
        self.unfold("Approve")
        self.press("Sign: approve this job")

    def run_job(self, contract: str, job: str) -> None:
        self.open(contract, "analyses")
        self.follow(job)
        self.press("Sign: run this job")
        self.page.wait_for_url(re.compile("/results/"))

    def propose_query(self, contract: str, sql: Path) -> None:
        self.open(contract, "analyses")
        self.follow("Propose an analysis")
        self.follow("write the query yourself")
        self.page.get_by_role("textbox", name="Query").fill(sql.read_text())
        self.page.get_by_role("button", name="Check query").click()
        self.page.locator("button:enabled", has_text="Sign: propose").wait_for()
        self.page.get_by_label("Title").fill(sql.stem)
        self.press("Sign: propose this analysis")

    def run_query(self, contract: str, query: str) -> None:
        self.open(contract, "analyses")
        self.follow(query)
        self.press("Sign: run this query")
        self.page.wait_for_url(re.compile("/results/"))

    def add_party(self, contract: str, party: Member) -> None:
        self.open(contract, "agreement")
        self.follow("Draft a new version")
        self.page.get_by_label(f"{party.name} is a party").check()
        self.propose_draft()

    def propose_token_key(self, change: str) -> None:
        self.page.goto("/ui/service")
        self.follow({"enable": "Propose enabling tokens", "rotate": "Propose a new token signing key"}[change])
        self.press("Sign: propose to")

    def withdraw_consent(self, contract: str) -> None:
        self.open(contract, "")
        self.page.get_by_role("switch", name="Your consent").click()
        self.page.get_by_role("link", name="Review and give consent").wait_for()

    def remove_data(self, contract: str, name: str) -> None:
        self.open(contract, "data")
        self.unfold("Remove")
        self.press(f"Pause {name} and continue")
        self.press(f"Sign: remove {name}")

    def inbox(self) -> list[str]:
        self.page.goto("/ui")
        self.read()
        rows = ":is([aria-labelledby=more], [aria-labelledby=steps]) li > a"
        sentences = self.page.locator(f"h1, {rows}").all_inner_texts()
        # An open inbox polls, which costs processor time.
        self.page.goto("about:blank")
        return [sentence.removesuffix(".") for sentence in sentences]
