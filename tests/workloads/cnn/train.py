"""Trains a convolutional network on two parties' images, which are in a directory for each class."""

import json

import cgs_job
import torch
from network import CLASSES, SIDE, build_network
from torch.utils.data import DataLoader, TensorDataset, random_split

torch.manual_seed(0)
files = sorted(file for directory in cgs_job.inputs.values() for file in directory.glob("*/*.gray"))
images = torch.tensor([list(file.read_bytes()) for file in files]).reshape(-1, 1, SIDE, SIDE) / 255
labels = torch.tensor([CLASSES.index(file.parent.name) for file in files])
training, test = random_split(TensorDataset(images, labels), [0.75, 0.25])

network = build_network()
optimiser = torch.optim.Adam(network.parameters(), lr=0.02)
for _ in range(15):
    for batch, expected in DataLoader(training, batch_size=16, shuffle=True):
        optimiser.zero_grad()
        torch.nn.functional.cross_entropy(network(batch), expected).backward()
        optimiser.step()
torch.save(network.state_dict(), cgs_job.outputs / "model.pt")

is_correct = network(images[test.indices]).argmax(dim=1) == labels[test.indices]
metrics = {
    "images": len(files),
    "accuracy": is_correct.float().mean().item(),
    "instructions": torch.backends.cpu.get_cpu_capability(),
}
(cgs_job.outputs / "metrics.json").write_text(json.dumps(metrics))
