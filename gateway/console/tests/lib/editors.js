// A page with a real editor, Yjs and `YjsProvider`. The tests bundle it. Its address names the editor, the stream and the user.

import { EditorView } from "@codemirror/view"
import { $createListItemNode, $createListNode, ListItemNode, ListNode } from "@lexical/list"
import { $createHeadingNode, HeadingNode, registerRichText } from "@lexical/rich-text"
import { createBinding, syncLexicalUpdateToYjs } from "@lexical/yjs"
import { Editor } from "@tiptap/core"
import Collaboration from "@tiptap/extension-collaboration"
import StarterKit from "@tiptap/starter-kit"
import { $createParagraphNode, $createTextNode, $getRoot, createEditor } from "lexical"
import { yCollab } from "y-codemirror.next"
import * as Y from "yjs"

import { ursula } from "../../../../clients/typescript/src/index.ts"
import { YjsProvider } from "../../../../clients/typescript/src/yjs.ts"

const query = new URLSearchParams(location.search)
const parent = document.querySelector("main")
const doc = new Y.Doc()
const provider = new YjsProvider(ursula(location.origin), query.get("stream"), doc)
provider.awareness.setLocalStateField("user", { name: query.get("user") })

const EDITORS = {
  plain() {
    const text = doc.getText("body")
    return new EditorView({ parent, doc: text.toString(), extensions: [yCollab(text, provider.awareness)] })
  },

  tiptap() {
    const extensions = [StarterKit.configure({ undoRedo: false }), Collaboration.configure({ document: doc })]
    return new Editor({ element: parent, extensions })
  },

  /** Only writes, and begins with a heading, a list and a paragraph. */
  lexical() {
    const editor = createEditor({ nodes: [HeadingNode, ListNode, ListItemNode], onError: console.error })
    const element = parent.appendChild(document.createElement("div"))
    element.contentEditable = "true"
    editor.setRootElement(element)
    registerRichText(editor)

    const binding = createBinding(editor, provider, "main", doc, new Map([["main", doc]]))
    editor.registerUpdateListener(({ prevEditorState, editorState, dirtyElements, dirtyLeaves, normalizedNodes, tags }) =>
      syncLexicalUpdateToYjs(binding, provider, prevEditorState, editorState, dirtyElements, dirtyLeaves, normalizedNodes, tags),
    )

    editor.update(() => {
      const heading = $createHeadingNode("h2").append($createTextNode("Plan"))
      const items = ["pack", "leave"].map((text) => $createListItemNode().append($createTextNode(text)))
      const paragraph = $createParagraphNode().append($createTextNode("Go "), $createTextNode("early").toggleFormat("bold"))
      $getRoot().append(heading, $createListNode("number").append(...items), paragraph)
    })
  },
}

globalThis.provider = provider
void provider.loaded.then(EDITORS[query.get("editor")])
