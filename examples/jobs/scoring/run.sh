#!/bin/sh
# Usage: run.sh [MODEL_DIRECTORY]. Without a directory, the Hugging Face client downloads the model (91 MB).
set -e
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
if [ $# -gt 0 ]; then
    cp -RL "$1" "$work/model"
elif command -v hf >/dev/null; then
    hf download Xenova/all-MiniLM-L6-v2 tokenizer.json onnx/model.onnx --local-dir "$work/model"
else
    echo "hf is not installed. Run 'pipx install huggingface_hub', or pass the model's directory." >&2
    exit 1
fi
cd "$work"
python3 "$here/messages.py"
cp -R "$here/project" "$here/steps.sh" "$here/../../approve.sh" .
cgs dev --jobs --environment ml --allow-private-outputs \
    --data ada/model=model --data birch/messages=messages.csv -- sh steps.sh
