"""Computes sentence embeddings with ONNX Runtime."""

import os
from pathlib import Path

import numpy as np
import onnxruntime
from tokenizers import Padding, Tokenizer, Truncation

BATCH_SIZE = 32
MAX_TOKENS = 256


class Encoder:
    """A BERT model from a directory with `tokenizer.json` and `onnx/model.onnx`."""

    def __init__(self, directory: Path) -> None:
        self._tokenizer = Tokenizer.from_file(str(directory / "tokenizer.json")).compile()
        options = onnxruntime.SessionOptions()
        # ONNX Runtime would otherwise start a thread for each core, whatever the job's process limit.
        options.intra_op_num_threads = int(os.environ["OMP_NUM_THREADS"])
        self._session = onnxruntime.InferenceSession(directory / "onnx/model.onnx", options, ["CPUExecutionProvider"])

    def embed(self, texts: list[str]) -> np.ndarray:
        """Returns a unit vector for each text, so that the product of two vectors is their cosine similarity."""
        starts = range(0, len(texts), BATCH_SIZE)
        vectors = np.concatenate([self._sum_tokens(texts[start : start + BATCH_SIZE]) for start in starts])
        return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)

    def _sum_tokens(self, texts: list[str]) -> np.ndarray:
        encodings = self._tokenizer.encode_batch(texts, padding=Padding(), truncation=Truncation(MAX_TOKENS))
        ids = np.array([encoding.ids for encoding in encodings], dtype=np.int64)
        mask = np.array([encoding.attention_mask for encoding in encodings], dtype=np.int64)
        feed = {"input_ids": ids, "attention_mask": mask, "token_type_ids": np.zeros_like(ids)}
        [tokens] = self._session.run(["last_hidden_state"], feed)
        return (tokens * mask[:, :, np.newaxis]).sum(axis=1)
