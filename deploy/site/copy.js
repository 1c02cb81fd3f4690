// SPDX-License-Identifier: Apache-2.0
// In a console block, the theme's button must copy only the commands, without their prompts and output.
{
  const COMMAND = /^\$ ((?:.*\\\n)*(?:.*<<'?(\w+)'?.*\n(?:.*\n)*?\2$|.*))/gm;
  addEventListener("click", event => {
    const button = event.target.closest("[data-clipboard-target]");
    const text = button ? document.querySelector(button.dataset.clipboardTarget).textContent : "";
    if (text.startsWith("$ "))
      button.dataset.clipboardText = [...text.matchAll(COMMAND)].map(command => command[1]).join("\n");
  }, true);
}
