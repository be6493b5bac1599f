"""Sorts one party's messages into topics with another party's ONNX model.

Both parties review the number of messages for each topic. Only the messages' owner receives `scores.csv`, which holds
no embeddings, because those would make the model easier to copy.
"""

import cgs_job
import pandas as pd
from chart import draw_counts
from encoder import Encoder

TOPICS = {
    "appointments": "booking, moving or cancelling an appointment",
    "billing": "a bill, a payment or a refund",
    "medication": "a medicine, its dose or its side effects",
}

encoder = Encoder(cgs_job.inputs["model"])
messages = cgs_job.table("messages").set_index("message").fillna("")
similarity = encoder.embed(list(messages["text"])) @ encoder.embed(list(TOPICS.values())).T

scores = pd.DataFrame(similarity, index=messages.index, columns=list(TOPICS))
scores["topic"] = scores.idxmax(axis="columns")
scores.to_csv(cgs_job.outputs / "scores.csv", float_format="%.2f")

counts = scores["topic"].value_counts().reindex(list(TOPICS), fill_value=0)
counts.to_csv(cgs_job.outputs / "topics.csv")
draw_counts(counts.to_dict(), cgs_job.outputs / "topics.png")
print(f"scored {len(scores)} messages")
