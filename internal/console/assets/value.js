// The forms in which a value can be read and edited. Each has show(raw), which returns text, or null
// if the value has no such form, and parse(text, original), which returns the bytes again or throws.

import { fromHex, fromText, hexDump, toHex, toText } from './bytes.js';
import { compact, parse, pretty, yaml } from './json.js';

const tree = (raw) => {
  const text = toText(raw);
  if (text === null || !/^\s*[[{]/.test(text)) return null;
  try {
    return parse(text);
  } catch {
    return null;
  }
};

/** A browser's text field has line feeds only. So the line ends must be of one kind to be kept. */
const mixedEnds = (text) => /\r/.test(text) && /(^|[^\r])\n|\r(?!\n)/.test(text);

const asText = {
  name: 'Text',
  show: toText,
  parse: (text, original) => fromText(/\r\n/.test(original) ? text.replace(/\r?\n/g, '\r\n') : text),
};

const oneLine = (raw) => !raw.trim().includes('\n');

const looksLikeYAML = (text) => /^(---|[\w."'\/-]+:(\s|$)|- )/m.test(text) && /\n/.test(text.trim());

export const forms = {
  text: asText,
  json: {
    name: 'JSON',
    show: (raw) => { const node = tree(raw); return node && pretty(node); },
    // A value that was on one line stays so, with the white space at its end.
    parse: (text, original) => {
      const node = parse(text);
      if (!original || !oneLine(original)) return asText.parse(text, original);
      return pretty(node) === forms.json.show(original) ? original : fromText(compact(node)) + /[ \t\r\n]*$/.exec(original.slice(-80))[0];
    },
  },
  yaml: {
    name: 'YAML',
    show: (raw) => {
      const node = tree(raw);
      if (node) return yaml(node);
      const text = toText(raw);
      return text !== null && looksLikeYAML(text) ? text : null;
    },
    parse: asText.parse,
    /** JSON is shown as YAML, but stays JSON. */
    readOnly: (raw) => tree(raw) !== null && 'This value is JSON. Edit it as JSON or text.',
  },
  hex: {
    name: 'Hex',
    show: toHex,
    parse: fromHex,
    view: hexDump,
  },
};

/** Returns the form in which a value reads best. */
export const bestForm = (raw) => ['json', 'yaml', 'text'].find((form) => forms[form].show(raw) !== null) ?? 'hex';

/** Returns the text with which an editor begins, as show does. JSON of several lines keeps its layout. */
export function editable(form, raw) {
  const shown = forms[form].show(raw);
  return form === 'json' && shown !== null && !oneLine(raw) ? toText(raw) : shown;
}

/** Returns why a value cannot be edited in a form, or a false value if it can. */
export function readOnly(form, raw) {
  if (form !== 'hex' && mixedEnds(toText(raw) ?? '')) return 'The lines of this value end in different ways, which text fields do not keep. Edit it as Hex.';
  return forms[form].readOnly?.(raw);
}

/** Returns two values as texts whose lines can be compared. Only equal values give equal texts. */
export function comparables(a, b) {
  const texts = [comparable(a), comparable(b)];
  return texts[0] !== texts[1] || a === b ? texts : [a, b].map((raw) => toText(raw) ?? hexDump(raw));
}

/** Returns a value as text. */
export function comparable(raw) {
  const form = bestForm(raw);
  return form === 'hex' ? hexDump(raw) : forms[form].show(raw);
}
