"""The code that runs inside the sandbox. Each run gets a copy of these files, and imports them as top-level modules."""
