"""A mock of the `az` and `aws` commands that `cgs data setup` prints.

Usage: cloud_cli.py az|aws ARGUMENTS. The account's state is the file cloud.json in the current directory.

The options and refusals follow the `role`, `keyvault` and `identity` modules of azure-cli 2.91, and the IAM API
reference. Each command is a method, so an unknown command, an unknown option and a missing option all fail.
"""

import importlib
import itertools
import json
import sys
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

Record = dict[str, Any]

# Both tools evaluate --query with this package, which has no type information.
jmespath = importlib.import_module("jmespath")

BUILT_IN_ROLES = {"Key Vault Crypto Service Release User", "Key Vault Secrets User", "Storage Blob Data Reader"}
MAX_TRUST_POLICY_CHARS = 2048


def require(condition: object, error: str) -> None:
    if not condition:
        sys.exit(error)


class Azure:
    """A tenant with one identity, whose `kind` is ManagedIdentity, Application or ApplicationWithoutPrincipal."""

    def __init__(self, state: Record) -> None:
        self.state = state
        self.credentials: Record = state.setdefault("credentials", {})
        self.assignments: Record = state.setdefault("assignments", {})
        self.definitions: Record = state.setdefault("definitions", {})

    def identity_list(self) -> object:
        own = {"clientId": self.state["client"], "principalId": self.state["principal"], "name": "room"}
        other = {"clientId": "other", "principalId": "other", "name": "other"}
        identities = [other, own] if self.state["kind"] == "ManagedIdentity" else [other]
        return [{**identity, "resourceGroup": "data"} for identity in identities]

    def identity_federated_credential_list(self, resource_group: str, identity_name: str) -> object:
        selected = (self.state["kind"], resource_group, identity_name)
        require(selected == ("ManagedIdentity", "data", "room"), "ResourceNotFound")
        return [{"name": name} for name in self.credentials]

    def identity_federated_credential_create(
        self, name: str, issuer: str, subject: str, audiences: str, **identity: str
    ) -> None:
        self.identity_federated_credential_list(**identity)
        self.credentials[name] = {"issuer": issuer, "subject": subject, "audiences": [audiences]}

    def identity_federated_credential_delete(self, name: str, yes: str | None = None, **identity: str) -> None:
        self.identity_federated_credential_list(**identity)
        require(yes is not None, "confirmation needs a terminal")
        self.credentials.pop(name, None)

    def ad_sp_show(self, id: str) -> object:
        require(id == self.state["client"] and self.state["kind"] != "ApplicationWithoutPrincipal", "NotFound")
        return {"id": self.state["principal"], "servicePrincipalType": self.state["kind"]}

    def ad_app_federated_credential_list(self, id: str) -> object:
        require(id == self.state["client"] and self.state["kind"] != "ManagedIdentity", "NotFound")
        return [{"name": name} for name in self.credentials]

    def ad_app_federated_credential_create(self, id: str, parameters: str) -> None:
        self.ad_app_federated_credential_list(id)
        credential = json.loads(parameters)
        name = credential.pop("name")
        require(name not in self.credentials and credential not in self.credentials.values(), "Conflict")
        self.credentials[name] = credential

    def ad_app_federated_credential_update(self, id: str, federated_credential_id: str, parameters: str) -> None:
        self.ad_app_federated_credential_list(id)
        self.credentials[federated_credential_id].update(json.loads(parameters))

    def ad_app_federated_credential_delete(self, id: str, federated_credential_id: str) -> None:
        self.ad_app_federated_credential_list(id)
        del self.credentials[federated_credential_id]

    def storage_account_show(self, name: str) -> object:
        return {"id": f"/accounts/{name}"}

    def keyvault_show(self, name: str) -> object:
        return {"id": f"/vaults/{name}", "properties": {"enableRbacAuthorization": self.state["rbac"]}}

    def keyvault_key_create(self, name: str, kty: str, size: str, exportable: str, policy: str, **place: str) -> None:
        require(list(place) in (["vault_name"], ["hsm_name"]), "expected a vault or an HSM")
        require(size in {"2048", "3072", "4096"} and (kty, exportable) == ("RSA-HSM", "true"), "BadParameter")
        self.state.setdefault("keys", {})[name] = json.loads(policy)

    def keyvault_role_assignment_list(self, hsm_name: str, assignee_object_id: str, role: str, scope: str) -> object:
        name = f"{hsm_name}{scope} {assignee_object_id} {role}"
        return [{"name": name}] if name in self.assignments else []

    def keyvault_role_assignment_create(self, hsm_name: str, assignee_object_id: str, role: str, scope: str) -> None:
        """A Managed HSM does not check that the principal exists."""
        require(role == "Managed HSM Crypto Service Release User", "unknown role")
        name = f"{hsm_name}{scope} {assignee_object_id} {role}"
        require(name not in self.assignments, "Conflict")
        self.assignments[name] = {"principalId": assignee_object_id, "roleDefinitionName": role, "scope": scope}

    def keyvault_role_assignment_delete(self, hsm_name: str, assignee_object_id: str, role: str, scope: str) -> None:
        self.assignments.pop(f"{hsm_name}{scope} {assignee_object_id} {role}", None)

    def role_definition_list(self, name: str, scope: str) -> object:
        return [{"id": name}] if scope in self.definitions.get(name, []) else []

    def role_definition_create(self, role_definition: str) -> None:
        definition = json.loads(role_definition)
        require(definition["Name"] not in self.definitions, "RoleDefinitionWithSameNameExists")
        self.definitions[definition["Name"]] = definition["AssignableScopes"]

    def role_assignment_create(self, assignee_object_id: str, role: str, scope: str, **more: str) -> None:
        require(
            set(more) <= {"assignee_principal_type", "condition", "condition_version", "description"}, "unknown option"
        )
        require(assignee_object_id == self.state["principal"], "PrincipalNotFound")
        require(role in BUILT_IN_ROLES or scope.startswith(tuple(self.definitions[role])), "unknown role")
        assignment = {"principalId": assignee_object_id, "roleDefinitionName": role, "scope": scope, **more}
        self.assignments.setdefault(f"{scope} {role}", assignment)

    def role_assignment_list(self, assignee_object_id: str, scope: str, fill_principal_name: str = "true") -> object:
        require(fill_principal_name in {"true", "false"}, "expected a Boolean")
        listed = [{**assignment, "id": id} for id, assignment in self.assignments.items()]
        return [one for one in listed if (one["principalId"], one["scope"]) == (assignee_object_id, scope)]

    def role_assignment_delete(self, ids: str) -> None:
        del self.assignments[ids]


class Aws:
    """The account 111122223333."""

    PREFIX = "arn:aws:iam::111122223333:"

    def __init__(self, state: Record) -> None:
        self.providers: Record = state.setdefault("providers", {})
        self.roles: Record = state.setdefault("roles", {})

    def iam_get_open_id_connect_provider(self, open_id_connect_provider_arn: str) -> object:
        return {"ClientIDList": self.providers[open_id_connect_provider_arn]}

    def iam_list_open_id_connect_providers(self) -> object:
        return {"OpenIDConnectProviderList": [{"Arn": arn} for arn in self.providers]}

    def iam_create_open_id_connect_provider(self, url: str, client_id_list: str) -> None:
        require(url.startswith("https://") and urlsplit(url).port is None and len(url) <= 255, "InvalidInput")
        arn = f"{self.PREFIX}oidc-provider/{url.removeprefix('https://')}"
        require(arn not in self.providers, "EntityAlreadyExists")
        self.providers[arn] = [client_id_list]

    def iam_add_client_id_to_open_id_connect_provider(self, open_id_connect_provider_arn: str, client_id: str) -> None:
        if client_id not in self.providers[open_id_connect_provider_arn]:
            self.providers[open_id_connect_provider_arn].append(client_id)

    def iam_delete_open_id_connect_provider(self, open_id_connect_provider_arn: str) -> None:
        del self.providers[open_id_connect_provider_arn]

    def iam_list_roles(self) -> object:
        return {"Roles": list(self.roles.values())}

    def iam_get_role(self, role_name: str) -> object:
        return {"Role": self.roles[role_name]}

    def iam_create_role(self, role_name: str, path: str, assume_role_policy_document: str) -> None:
        require(role_name not in self.roles, "EntityAlreadyExists")
        self.roles[role_name] = {"RoleName": role_name, "Arn": f"{self.PREFIX}role{path}{role_name}", "policies": {}}
        self.iam_update_assume_role_policy(role_name, assume_role_policy_document)

    def iam_update_assume_role_policy(self, role_name: str, policy_document: str) -> None:
        require(len("".join(policy_document.split())) <= MAX_TRUST_POLICY_CHARS, "LimitExceeded")
        policy = json.loads(policy_document)
        require(policy["Statement"], "MalformedPolicyDocument")
        for statement in policy["Statement"]:
            values = statement.get("Condition", {}).get("StringEquals", {})
            # IAM returns a list of one value as that value.
            values.update({key: value[0] for key, value in values.items() if len(value) == 1})
        self.roles[role_name]["AssumeRolePolicyDocument"] = policy

    def iam_delete_role(self, role_name: str) -> None:
        require(not self.roles.pop(role_name)["policies"], "DeleteConflict")

    def iam_list_role_policies(self, role_name: str) -> object:
        return {"PolicyNames": list(self.roles[role_name]["policies"])}

    def iam_put_role_policy(self, role_name: str, policy_name: str, policy_document: str) -> None:
        self.roles[role_name]["policies"][policy_name] = json.loads(policy_document)

    def iam_delete_role_policy(self, role_name: str, policy_name: str) -> None:
        del self.roles[role_name]["policies"][policy_name]


def as_text(value: object, separator: str = "\n") -> str:
    if isinstance(value, list):
        return separator.join(as_text(item, "\t") for item in value)
    return value if isinstance(value, str) else json.dumps(value)


def main(tool: str, *arguments: str) -> None:
    command = list(itertools.takewhile(lambda word: not word.startswith("--"), arguments))
    rest = arguments[len(command) :]
    pairs = itertools.zip_longest(rest[::2], rest[1::2], fillvalue="")
    options = {name.removeprefix("--").replace("-", "_"): value for name, value in pairs}
    query = options.pop("query", "@")
    output = options.pop("output", "json")
    require(output in {"json", "tsv" if tool == "az" else "text"}, "unknown output format")
    file = Path("cloud.json")
    state = json.loads(file.read_text())
    account = Azure(state) if tool == "az" else Aws(state)
    result = getattr(account, "_".join(command).replace("-", "_"))(**options)
    file.write_text(json.dumps(state))
    if result is not None:
        selected = jmespath.search(query, result)
        print(json.dumps(selected) if output == "json" else as_text(selected))


if __name__ == "__main__":
    main(*sys.argv[1:])
