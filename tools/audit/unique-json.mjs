// Parsers disagree about a field that occurs twice in an object, so the service refuses such JSON where it matters.

/**
 * Like `JSON.parse`, but throws if an object repeats a field.
 * @param {string} text
 */
export function parseUniqueJson(text) {
  const value = JSON.parse(text);
  const openObjects = [];
  for (const [token, string, colon] of text.matchAll(/("[^"\\]*(?:\\.[^"\\]*)*")\s*(:)?|[{}]/g)) {
    if (token === "{") {
      openObjects.push(new Set());
    } else if (token === "}") {
      openObjects.pop();
    } else if (colon !== undefined) {
      const [names, name] = [openObjects.at(-1), JSON.parse(string)];
      if (names.has(name)) {
        throw new Error(`the field ${string} occurs twice`);
      }
      names.add(name);
    }
  }
  return value;
}
