"""Descriptions of three tables that identify people in different ways."""

from typing import Any

DESCRIPTIONS: dict[str, dict[str, Any]] = {
    "patients": {
        "data": "ada/patients",
        "budget": "privacy",
        "person": {"column": "email", "kind": "email"},
        "rows": "one",
        "columns": {
            "ward": {"type": "text", "choices": ["heart", "old age", "it's \"O'Neill\""]},
            "age": {"type": "integer", "least": 35, "most": 71},
            "admitted": {"type": "date", "least": "2025-01-20", "most": "2025-04-10"},
        },
    },
    "claims": {
        "data": "birch/claims",
        "budget": "privacy",
        "person": {"column": "email", "kind": "email-sha256"},
        "rows": {"several": "day"},
        "columns": {
            "day": {"type": "date", "least": "2025-01-20", "most": "2025-04-10"},
            "kind": {"type": "text", "choices": ["drug", "device"]},
            "amount": {"type": "integer", "least": 0, "most": 50},
        },
    },
    "visits": {
        "data": "cedar/visits",
        "budget": "privacy",
        "person": {"column": "who", "kind": "email"},
        "rows": "several",
        "columns": {"score": {"type": "integer", "least": -9, "most": 12}},
    },
}
