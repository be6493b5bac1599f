"""A network that recognises the direction of a line in a square image."""

from torch import nn

CLASSES = ["horizontal", "vertical"]
SIDE = 8


def build_network() -> nn.Module:
    return nn.Sequential(
        nn.Conv2d(1, 8, 3, padding=1), nn.ReLU(), nn.MaxPool2d(SIDE), nn.Flatten(), nn.Linear(8, len(CLASSES))
    )
