FROM tiny:1
COPY release /release
CMD ["tiny", "serve"]
