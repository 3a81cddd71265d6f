services: {base: {image: base, working_dir: /srv}}
